import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import type { EvidenceOptions } from '../../attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { invalidArgument, ServiceError } from '../../lib/errors/service-error.ts';
import type { Log } from '../../lib/log/log.ts';
import { assertAdmitsItself, type ReleaseGates } from '../authorization/release-gate.ts';
import { type SentRecord } from '../epochs/served-record.ts';
import { checkDomain } from '../roots/domain.ts';
import { type AgeKey, generateAgeKey } from './age.ts';
import { authorizeRestore, type RestoreRules } from './authorize-restore.ts';
import { readBackup } from './backup-file.ts';
import { type BackupState, readState } from './backup-state.ts';
import type { BackupPolicy } from './holders.ts';
import { type BackedUpKeys, holderOfShare, openBackup } from './seal.ts';
import { decryptShare, restoreReportData } from './share-transport.ts';
import { backupId, verifyBackup } from './signatures.ts';
import { type Settings, settingsDigest, settingsWarnings } from '../replicas/settings-digest.ts';

/** Reached only with backups that someone forged with a leaked root. */
const MAX_SHARES = 256;

/** What the audit log says about a restore. */
export interface RestoreRecord {
  readonly backupId: string;
  readonly holders: readonly string[];
  readonly domain: string;
  /** The one that the KMS starts with. */
  readonly rootEpoch: number;
  readonly warnings: readonly string[];
}

export interface RestoreOptions extends RestoreRules, ReleaseGates {
  /** null when backups, and so restores, are off. */
  readonly backup: BackupPolicy | null;
  readonly settings: Settings;
  readonly expectedRoots: readonly string[] | null;
  /** The configured name of this KMS; "" to take it from the last holder. */
  readonly domain: string;
  readonly onboarding: {
    /** null while the KMS has no keys. */
    readonly made: object | null;
    restore(keys: BackedUpKeys, from: RestoreRecord, served: SentRecord): Promise<void>;
  };
  readonly log: Log;
}

export interface RestoreProgress {
  /** Names of those whose shares of this backup have arrived. */
  readonly holders: string[];
  /** Names of those who sent a share of another backup. */
  readonly otherHolders: string[];
  readonly restored: boolean;
  /** Once restored: how this KMS may differ from the one that made the backup. */
  readonly warnings?: string[];
}

/** A backup whose digest of settings lacks this one was made by a KMS that named no projects. */
const IMPLIED_SETTINGS = settingsDigest(new Map([['core.gcp_projects', '']]));

interface HeldShare {
  readonly backupId: string;
  readonly name: string;
  readonly share: Uint8Array;
  readonly state: BackupState;
}

/**
 * Collects shares in memory until a backup opens (spec/backup.md section 3). Onboard has no authentication, so nothing
 * is kept of a request unless the pinned root has signed the hash of its share.
 */
export class Restore {
  readonly #options: RestoreOptions;
  #key: Promise<AgeKey> | null = null;
  /** By recipient: a holder can replace their own share, and nobody else's. */
  readonly #shares = new Map<string, HeldShare>();
  readonly #inTurn = oneAtATime();

  constructor(options: RestoreOptions) {
    this.#options = options;
  }

  /** The most shares that have arrived of one backup. */
  get sharesArrived(): number {
    const byBackup = Map.groupBy(this.#shares.values(), (share) => share.backupId);
    return Math.max(0, ...byBackup.values().map(({ length }) => length));
  }

  /** The key to encrypt shares to, with fresh evidence for it. @throws ServiceError, EvidenceSourceError */
  async attestedKey(
    challenge: Uint8Array,
    options?: EvidenceOptions,
  ): Promise<{ readonly recipient: string; readonly attestation: Uint8Array }> {
    this.#assertOpen();
    const { recipient } = await this.#ownKey();
    const attestation = await this.#options.evidence.attest(restoreReportData(challenge, recipient), options);
    assertAdmitsItself(attestation.platform, this.#options);
    return { recipient, attestation: encodeAttestation(attestation) };
  }

  /** @param file text of the backup. @throws ServiceError, KeyStoreError; as `authorizeRestore` */
  async submit(file: string, encryptedShare: string): Promise<RestoreProgress> {
    const { expectedRoots, onboarding, log } = this.#options;
    this.#assertOpen();
    const refuse = (reason: string): Error => invalidArgument(`the backup ${reason}`);
    const backup = readOrThrow(() => readBackup(file), refuse);
    readOrThrow(() => verifyBackup(backup, expectedRoots ?? []), refuse);
    const { share, domain: requested } = await decryptShare(await this.#ownKey(), encryptedShare, backup);
    const holder = holderOfShare(backup, share);
    if (holder === undefined) throw invalidArgument('the share is damaged, or belongs to another backup');
    const domain = checkDomain(this.#options.domain || requested);
    const named = await authorizeRestore(backup, this.#options);

    return this.#inTurn(async () => {
      this.#assertOpen();
      const id = backupId(backup);
      const all = this.#hold(holder.recipient, { backupId: id, name: holder.name, share, state: readState(backup) });
      const held = all.filter((entry) => entry.backupId === id);
      const holders = held.map(({ name }) => name);
      log.warn({ backupId: id, holders }, `restore: ${held.length} of ${backup.threshold} shares have arrived`);
      const otherHolders = all.filter((entry) => entry.backupId !== id).map(({ name }) => name);
      if (held.length < backup.threshold) return { holders, otherHolders, restored: false };
      // One holder who sends the whole file is enough.
      const state = held.find((entry) => !entry.state.isStripped)?.state ?? readState(backup);
      const { served } = state;
      const warnings = differences(state, { domain, named, newest: backup.roots.length - 1 });
      const settings = state.settings && Buffer.concat([IMPLIED_SETTINGS, state.settings]);
      warnings.push(...settingsWarnings(this.#options.settings, settings, 'the one that made the backup'));
      const keys = await openBackup(
        backup,
        held.map((entry) => entry.share),
      );
      const rootEpoch = Math.max(named, served.rootEpoch);
      await onboarding.restore(keys, { backupId: id, holders, domain, rootEpoch, warnings }, served);
      this.#shares.clear();
      this.#key = null;
      return { holders, otherHolders, restored: true, ...(warnings.length > 0 && { warnings }) };
    });
  }

  #assertOpen(): void {
    const { backup, expectedRoots, authorizer, onboarding } = this.#options;
    if (onboarding.made !== null) throw invalidArgument('this KMS already has root keys');
    if (backup === null) throw invalidArgument('restore is off: the configuration of this KMS has no core.backup');
    if (expectedRoots === null) throw invalidArgument('restore needs core.expected_root, to verify the backup');
    if (authorizer.development) throw invalidArgument('a development policy would give restored keys to any machine');
  }

  #ownKey(): Promise<AgeKey> {
    return (this.#key ??= generateAgeKey());
  }

  #hold(recipient: string, share: HeldShare): readonly HeldShare[] {
    if (this.#shares.size >= MAX_SHARES && !this.#shares.has(recipient))
      throw new ServiceError('RESOURCE_EXHAUSTED', `shares of ${MAX_SHARES} holders have arrived: restart the KMS`);
    return [...this.#shares.set(recipient, share).values()];
  }
}

/** `named` is the current root epoch by the policy, and `newest` the last one in the backup. */
function differences(
  state: BackupState,
  { domain, named, newest }: { readonly domain: string; readonly named: number; readonly newest: number },
): string[] {
  if (state.isUnknown)
    return newest > named
      ? [
          `the backup has no record of served epochs, so it does not say whether root epoch ${newest} was served: check that the policy, which names epoch ${named}, is the newest`,
        ]
      : [];
  const { served, isStripped } = state;
  const cause = isStripped ? 'they were removed from the file' : 'there were too many';
  return [
    served.rootEpoch > named &&
      `the policy names root epoch ${named}, and epoch ${served.rootEpoch} was served before the backup: the KMS releases nothing under this policy`,
    served.isPartial === true &&
      `not all served epochs have arrived, since ${cause}: check that the policy has the newest epoch of each application`,
    state.domain !== '' &&
      state.domain !== domain &&
      `the backup is of ${state.domain}, and this KMS is named ${domain}`,
  ].filter((text) => text !== false);
}
