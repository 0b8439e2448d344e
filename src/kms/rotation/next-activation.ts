// A root is *pending* while this KMS holds it, but has not activated it yet. Each root epoch has an audit log of its
// own.
import { messageChain } from '../../lib/errors/base.ts';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { KeyHistory } from './key-history.ts';
import type { LiveKeyring } from '../epochs/live-keyring.ts';
import type { ServedRecordStore } from '../epochs/served-epochs.ts';
import type { VersionSearch } from '../epochs/app-leak.ts';

/** Port: the audit logs of the root epochs. */
export interface EpochLogs extends VersionSearch {
  /** Allocates the first file of a log that has not begun. */
  reserve(epoch: number): Promise<void>;
  /** Undoes `reserve`. */
  release(epoch: number): Promise<void>;
  /** Ids of the applications that got keys of `rootEpoch` after it was retired, and none of a later root. */
  appsHeldTo(rootEpoch: number, currentEpoch: number): Promise<readonly string[]>;
  /** Never rejects. */
  history(): Promise<KeyHistory>;
}

/** A message names this many applications at most. */
const NAMED_APPS = 5;

/** Problems hold only for the set of roots that they were found with. */
interface Problems {
  readonly keyring: Keyring;
  readonly problems: readonly string[];
}

/** Prepares the activation of a pending root, and foresees what it would break. */
export class NextActivation {
  readonly #live: LiveKeyring;
  readonly #logs: EpochLogs;
  readonly #record: ServedRecordStore;
  #found: Problems | null = null;
  /** The applications that would be locked out. The audit log is searched once for each set of roots, and on request. */
  #lockOuts: Problems | null = null;

  constructor(live: LiveKeyring, logs: EpochLogs, record: ServedRecordStore) {
    this.#live = live;
    this.#logs = logs;
    this.#record = record;
  }

  /**
   * What the last `prepare` has found against activating the pending roots. It is empty if the roots have changed
   * since.
   */
  get problems(): readonly string[] {
    return this.#found?.keyring === this.#live.keyring ? this.#found.problems : [];
  }

  /**
   * Sets disk space aside for the pending roots, and updates `problems`. Never rejects.
   * @param searchLogAgain true to read the audit log again
   */
  async prepare(searchLogAgain = false): Promise<void> {
    const { keyring } = this.#live;
    const diskProblems: string[] = [];
    try {
      // An activation begins the new root's audit log, and that must not happen while the log's file is being
      // allocated.
      await this.#live.whileUnchanged((lockedKeyring) => this.#reserveDiskSpace(lockedKeyring));
    } catch (error) {
      const [next] = pendingEpochs(keyring);
      if (next !== undefined) diskProblems.push(describeNoRoom(next, error));
    }
    if (searchLogAgain || this.#lockOuts?.keyring !== keyring)
      this.#lockOuts = { keyring, problems: await this.#findLockOuts(keyring) };
    this.#found = { keyring, problems: [...diskProblems, ...this.#lockOuts.problems] };
  }

  /** Frees the disk space that was reserved for the root of `epoch`, which has been discarded. */
  release(epoch: number): Promise<void> {
    return this.#live.whileUnchanged(async (keyring) => {
      if (epoch >= keyring.epochs.length) await this.#logs.release(epoch);
      await this.#reserveDiskSpace(keyring);
    });
  }

  /** Says which pinned root would be too old to connect with, once the newest pending root is active. */
  async notes(keyring: Keyring): Promise<readonly string[]> {
    const newest = pendingEpochs(keyring).at(-1) ?? 0;
    const lockedOutEpoch = pinLockedOutBy(newest);
    return lockedOutEpoch < 0
      ? []
      : [
          `Once epoch ${newest} is active, clients that pin root epoch ${lockedOutEpoch} cannot connect, since a pin works for only ${MAX_ROOT_LINKS} later epochs.`,
        ];
  }

  /**
   * Reserves disk space for the audit log of each pending root, and for the next write of the served epochs. Without a
   * pending root, the space for that write is freed.
   */
  async #reserveDiskSpace(keyring: Keyring): Promise<void> {
    const pending = pendingEpochs(keyring);
    await (pending.length === 0 ? this.#record.release() : this.#record.reserve());
    for (const epoch of pending) await this.#logs.reserve(epoch);
  }

  /**
   * Describes the applications that could no longer connect once a pending root is active, because the audit log shows
   * that they still use a root from which no link certificate would lead to the new one.
   */
  async #findLockOuts(keyring: Keyring): Promise<readonly string[]> {
    const problems: string[] = [];
    for (const epoch of pendingEpochs(keyring)) {
      const pin = pinLockedOutBy(epoch);
      if (pin < 0) continue;
      const appIds = await this.#logs.appsHeldTo(pin, keyring.currentEpoch);
      if (appIds.length > 0) problems.push(describeLockOut(epoch, pin, keyring.currentEpoch, appIds));
    }
    return problems;
  }
}

function pendingEpochs({ epochs, currentEpoch }: Keyring): readonly number[] {
  return [...epochs.keys()].slice(currentEpoch + 1);
}

/**
 * Returns the root epoch that stops working as a pin when `epoch` becomes current, because a TLS chain holds only
 * `MAX_ROOT_LINKS` link certificates from earlier roots. The result is negative if every pin still works.
 */
function pinLockedOutBy(epoch: number): number {
  return epoch - MAX_ROOT_LINKS - 1;
}

function describeNoRoom(epoch: number, error: unknown): string {
  return `this KMS could reserve no room for the records of root epoch ${epoch} on its disk, so activating that epoch would stop all releases. Free disk space first: ${messageChain(error)}`;
}

function describeLockOut(epoch: number, pin: number, currentEpoch: number, appIds: readonly string[]): string {
  const named = appIds.slice(0, NAMED_APPS).join(', ');
  const more = appIds.length > NAMED_APPS ? ` and ${appIds.length - NAMED_APPS} more` : '';
  return `activating root epoch ${epoch} locks out applications that pin root epoch ${pin}, since a pin works for only ${MAX_ROOT_LINKS} later epochs. The audit log shows that ${named}${more} pinned that root: first deploy them with the current root, that of epoch ${currentEpoch}, as their pin`;
}
