// The interface of the fleet commands to a policy. A store, which is a file or a database, applies a change at once. A chain
// waits for its signers and its timelock. docs/design/fleet.md has the rules for changes.
import type { Finding } from '../finding.ts';
import type { Change, Edit } from './change.ts';

/** Why a command cannot go on yet, for whom it waits, and until when if that is known. */
export type Wait = Finding & { readonly who: 'you' | 'signers' | 'chain'; readonly until?: Date };

/** How far a change has come. */
export interface Progress {
  /** null once the policy has the whole change. */
  readonly wait: Wait | null;
  /** Those of its edits that the policy has. */
  readonly done: readonly Edit[];
  /** The id of each application that those have created, by its name. */
  readonly created: ReadonlyMap<string, string>;
}

export interface Policy {
  /**
   * Changes nothing. Returns null for a contract with rules of its own, which has no lists to read.
   * @param whole true to search a contract's events. Otherwise its view has only the KMSs that the folder knows.
   */
  read(whole: boolean): Promise<PolicyView | null>;
  /** The id of the application that a fleet command has created under this name; null if the policy has none. */
  findApp(name: string): Promise<string | null>;
  /** Takes the next step towards this change. A repeated call proposes nothing twice. */
  propose(change: Change): Promise<Progress>;
}

export interface PolicyView {
  /** The current root epoch, and the public k256 key of each registered root. It is null if that part has a mistake. */
  readonly roots: { readonly current: number; readonly keys: readonly string[] } | null;
  /** It is null if that part has a mistake. */
  readonly kmss: readonly AllowedKms[] | null;
  /** The changes that this folder has proposed, the oldest first. Only a whole view of a chain has any. */
  readonly changes: readonly ProposedChange[];
  /** Those of the applications that the folder has named, by id. A chain shows this and the next three only in a whole view. */
  readonly versions: ReadonlyMap<string, AppVersions>;
  /** The OS images that are allowed for every application, or are about to be. */
  readonly osImages: readonly string[];
  /** The same for the devices of KMSs. A store has none here, since its list only narrows what the fleet allows. */
  readonly kmsDevices: readonly string[];
  /** The operations that wait in a timelock, and that this folder has not proposed. */
  readonly foreignOperations: readonly { readonly id: string; readonly says: string }[];
  /** True if it has an application that a KMS would refuse to make a first root for. */
  readonly hasApplications: boolean;
  /** Weak spots in who may change the policy, and how. */
  readonly doubts: readonly string[];
  /** False if the policy may have further entries, or further changes may be waiting. */
  readonly isComplete: boolean;
  /** True if an application can stay on its root when the next one is activated. */
  readonly canStay: boolean;
}

export interface AppVersions {
  /** The compose hashes that are allowed. */
  readonly listed: readonly string[];
  /** Those that a waiting operation would allow. */
  readonly queued: readonly string[];
  /** Those that a contract has allowed, and no longer does. */
  readonly removed: readonly string[];
  /** The OS images that a store allows for this application alone. */
  readonly osImages: readonly string[];
}

export const NO_VERSIONS: AppVersions = { listed: [], queued: [], removed: [], osImages: [] };

export const versionsOf = (view: PolicyView | null, appId: string): AppVersions =>
  view?.versions.get(appId) ?? NO_VERSIONS;

export interface AllowedKms {
  readonly measurement: string;
  /** False if only another root epoch lists it, or if it waits in a timelock. */
  readonly isInForce: boolean;
}

/**
 * `executed` becomes `done` when its block is final. Signers make a change `cancelled`. The commands make it
 * `withdrawn`, when it is no longer the right one to send.
 */
export const FATES = ['unsent', 'scheduled', 'executed', 'done', 'cancelled', 'withdrawn'] as const;
export type Fate = (typeof FATES)[number];

export interface ProposedChange {
  readonly number: number;
  readonly edits: readonly Edit[];
  readonly fate: Fate;
  /** null once nobody waits for it. */
  readonly wait: Wait | null;
}

/** The measurements of the KMSs that are allowed, or are about to be. */
export const measurementsIn = (view: PolicyView | null): string[] =>
  (view?.kmss ?? []).map(({ measurement }) => measurement);

export const measurementsInForce = (view: PolicyView | null): string[] =>
  (view?.kmss ?? []).flatMap(({ measurement, isInForce }) => (isInForce ? [measurement] : []));
