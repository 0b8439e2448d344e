// A KMS stores this record beside its keys. epochs/served-epochs.ts decides by it.
import type { Revision } from '../authorization/revision.ts';

/** What a KMS has served (spec/rotation.md section 2). */
export interface ServedRecord {
  /** The chain hash of each root epoch up to the highest that was served, hex. A rollback keeps them all. */
  readonly rootHashes: readonly string[];
  /** No earlier root may become the current one. Only a rollback lowers it. */
  readonly rootEpoch: number;
  /** The oldest root in use: no application may stay on an earlier one. Missing where it is `rootEpoch`. */
  readonly oldestRootEpoch?: number | undefined;
  /** As `rootEpoch`, for each application that has left epoch 0, by its id. */
  readonly appEpochs: ReadonlyMap<string, number>;
  /** The leaks that a policy has recorded, by application id. */
  readonly leaks?: ReadonlyMap<string, AppLeak> | undefined;
  readonly peers?: readonly PeerLead[] | undefined;
  /** The highest revision that was seen of each policy, by `SeenRevision.source`. */
  readonly policyRevisions?: Readonly<Record<string, Revision>> | undefined;
}

/** The app epoch and the leak that a KMS has recorded for one application. */
export interface AppRecord {
  readonly appEpoch: number;
  readonly leak?: AppLeak | undefined;
}

export interface AppLeak {
  /** The last app epoch that the thief may have. */
  readonly appEpoch: number;
  /** The versions that are blocked, because the thief can pose as them. See `versionName`. */
  readonly versions: readonly string[];
}

/** A lead is a peer's record of one application that is ahead of this KMS's own. */
export interface PeerLead extends AppRecord {
  readonly appId: string;
  /** The peer's URL. */
  readonly url: string;
  /** The name of the peer's journal that has shown it, hex. */
  readonly journal: string;
  /** The epoch of the root that authenticated the exchange. */
  readonly rootEpoch: number;
}
