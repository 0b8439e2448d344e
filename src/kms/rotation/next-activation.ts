import { messageChain } from '../../lib/errors/base.js';
import { MAX_ROOT_LINKS } from '../../lib/x509/root-links.js';
import type { Keyring } from '../keyring.js';
import type { KeyHistory } from '../reports/key-history.js';
import type { LiveKeyring } from '../epochs/live-keyring.js';
import type { ServedRecordStore } from '../epochs/served-epochs.js';
import type { EarlierVersion } from '../epochs/app-leak.js';

/** Port: the audit logs of the root epochs. */
export interface EpochLogs {
  /** Allocates the first file of a log that has not begun. */
  reserve(epoch: number): Promise<void>;
  /** Undoes `reserve`. */
  release(epoch: number): Promise<void>;
  /** Ids of the applications that got keys of `rootEpoch` after it was retired, and none of a later root. */
  appsHeldTo(rootEpoch: number, currentEpoch: number): Promise<readonly string[]>;
  /** Never rejects. */
  history(): Promise<KeyHistory>;
  versionsBeforeMark(appId: string, marked: number): Promise<readonly EarlierVersion[]>;
}

/** Ids that a message names. */
const NAMED_APPS = 5;

/** Prepares the activation of a pending root, and foresees what it would break. */
export class NextActivation {
  readonly #live: LiveKeyring;
  readonly #logs: EpochLogs;
  readonly #record: ServedRecordStore;
  #found: { readonly keyring: Keyring; readonly problems: readonly string[] } | null = null;
  /** Searched once for each set of roots, and when an administrator asks. */
  #pinned: { readonly keyring: Keyring; readonly problems: readonly string[] } | null = null;

  constructor(live: LiveKeyring, logs: EpochLogs, record: ServedRecordStore) {
    this.#live = live;
    this.#logs = logs;
    this.#record = record;
  }

  /** As of the last `prepare`. */
  get problems(): readonly string[] {
    return this.#found?.keyring === this.#live.keyring ? this.#found.problems : [];
  }

  /** Never rejects. @param search true to read the audit log again */
  async prepare(search = false): Promise<void> {
    const { keyring } = this.#live;
    // The log of the new root must not begin while its file is being allocated.
    const room = await this.#live
      .whileUnchanged((now) => this.#reserve(now))
      .then(
        () => [],
        (error: unknown) =>
          pendingEpochs(keyring)
            .slice(0, 1)
            .map(
              (epoch) =>
                `there is no room for the records of root epoch ${epoch}, so its activation would stop all releases: ${messageChain(error)}`,
            ),
      );
    if (search || this.#pinned?.keyring !== keyring)
      this.#pinned = { keyring, problems: await this.#endingPins(keyring) };
    this.#found = { keyring, problems: [...room, ...this.#pinned.problems] };
  }

  /** Frees what was set aside for a root that has been discarded. */
  release(epoch: number): Promise<void> {
    return this.#live.whileUnchanged(async (keyring) => {
      if (epoch >= keyring.epochs.length) await this.#logs.release(epoch);
      await this.#reserve(keyring);
    });
  }

  /** Names the pin that an activation would end. */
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

  async #endingPins(keyring: Keyring): Promise<readonly string[]> {
    const problems: string[] = [];
    for (const epoch of pendingEpochs(keyring).filter((pending) => endingPin(pending) >= 0)) {
      const apps = await this.#logs.appsHeldTo(endingPin(epoch), keyring.currentEpoch);
      const more = apps.length > NAMED_APPS ? ` and ${apps.length - NAMED_APPS} more` : '';
      if (apps.length > 0)
        problems.push(
          `activating root epoch ${epoch} locks out applications that pin root epoch ${endingPin(epoch)}, as ${apps.slice(0, NAMED_APPS).join(', ')}${more} did by the audit log: deploy them with the current root first`,
        );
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
