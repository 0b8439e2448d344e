import { messageChain } from '../../lib/errors/base.js';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { Keyring } from '../keyring.js';
import type { KeyHistory } from '../reports/key-history.js';
import type { LiveKeyring } from '../epochs/live-keyring.js';
import type { ServedRecordStore } from '../epochs/served-epochs.js';
import type { VersionSearch } from '../epochs/app-leak.js';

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

  /** As of the last `prepare`. */
  get problems(): readonly string[] {
    return this.#found?.keyring === this.#live.keyring ? this.#found.problems : [];
  }

  /**
   * Sets disk space aside for the pending roots, and updates `problems`. Never rejects.
   * @param search true to read the audit log again
   */
  async prepare(search = false): Promise<void> {
    const { keyring } = this.#live;
    const diskProblems: string[] = [];
    try {
      // The log of the new root must not begin while its file is being allocated.
      await this.#live.whileUnchanged((now) => this.#reserve(now));
    } catch (error) {
      const [next] = pendingEpochs(keyring);
      if (next !== undefined) diskProblems.push(describeNoRoom(next, error));
    }
    if (search || this.#lockOuts?.keyring !== keyring)
      this.#lockOuts = { keyring, problems: await this.#findLockOuts(keyring) };
    this.#found = { keyring, problems: [...diskProblems, ...this.#lockOuts.problems] };
  }

  /** Frees what was set aside for a root that has been discarded. */
  release(epoch: number): Promise<void> {
    return this.#live.whileUnchanged(async (keyring) => {
      if (epoch >= keyring.epochs.length) await this.#logs.release(epoch);
      await this.#reserve(keyring);
    });
  }

  /** Says which pinned root would be too old to connect with, once the newest pending root is active. */
  async notes(keyring: Keyring): Promise<readonly string[]> {
    const newest = pendingEpochs(keyring).at(-1) ?? 0;
    const ending = endingPin(newest);
    return ending < 0 ? [] : [`Once epoch ${newest} is active, clients that pin root epoch ${ending} cannot connect.`];
  }

  async #reserve(keyring: Keyring): Promise<void> {
    const pending = pendingEpochs(keyring);
    await (pending.length === 0 ? this.#record.release() : this.#record.reserve());
    for (const epoch of pending) await this.#logs.reserve(epoch);
  }

  async #findLockOuts(keyring: Keyring): Promise<readonly string[]> {
    const problems: string[] = [];
    for (const epoch of pendingEpochs(keyring)) {
      const pin = endingPin(epoch);
      if (pin < 0) continue;
      const appIds = await this.#logs.appsHeldTo(pin, keyring.currentEpoch);
      if (appIds.length > 0) problems.push(describeLockOut(epoch, pin, appIds));
    }
    return problems;
  }
}

function pendingEpochs({ epochs, currentEpoch }: Keyring): readonly number[] {
  return [...epochs.keys()].slice(currentEpoch + 1);
}

/** The root that the link certificates no longer reach once `epoch` is current; negative for none. */
function endingPin(epoch: number): number {
  return epoch - MAX_ROOT_LINKS - 1;
}

function describeNoRoom(epoch: number, error: unknown): string {
  return `there is no room for the records of root epoch ${epoch}, so its activation would stop all releases. Free disk space first: ${messageChain(error)}`;
}

function describeLockOut(epoch: number, pin: number, appIds: readonly string[]): string {
  const named = appIds.slice(0, NAMED_APPS).join(', ');
  const more = appIds.length > NAMED_APPS ? ` and ${appIds.length - NAMED_APPS} more` : '';
  return `activating root epoch ${epoch} locks out applications that pin root epoch ${pin}, and the audit log shows that ${named}${more} did: deploy them with the current root as their pin first`;
}
