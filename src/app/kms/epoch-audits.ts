import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { ServedRoots } from '../../kms/epochs/served-roots.ts';
import type { AdministeredAudit } from '../../kms/audit/acknowledge.ts';
import { trimLog } from '../../kms/audit/epoch-log-files.ts';
import { logDirectory } from '../../kms/audit/epoch-logs.ts';
import type { Peer } from '../../kms/replicas/peer.ts';
import { type KmsAudit, startAudit } from './audit.ts';
import type { KmsServices } from './services.ts';

/** Milliseconds for which the log of a retired root stays open, for calls that were allowed under it. */
const GRACE_MS = 120_000;

interface OpenLog {
  readonly audit: KmsAudit;
  timer?: NodeJS.Timeout;
}

/** The audit log of the current root, and for a while that of the one before. Retired logs keep no room ahead. */
export class EpochAudits {
  readonly #services: KmsServices;
  readonly #directory: string | null;
  readonly #peers: readonly Peer[];
  readonly #open = new Map<number, OpenLog>();
  readonly #alone = oneAtATime();

  /** @param directory of the log of epoch 0; null without one */
  constructor(services: KmsServices, directory: string | null, peers: readonly Peer[]) {
    this.#peers = peers;
    this.#services = services;
    this.#directory = directory;
  }

  /** Opens the log of the current root of `roots`, and retires the others. */
  begin({ keys, keyring: { currentEpoch } }: ServedRoots): Promise<KmsAudit> {
    return this.#alone(async () => {
      await this.#close(currentEpoch);
      const audit = await startAudit(this.#services, keys, currentEpoch, this.#peers);
      for (const [epoch, log] of this.#open) {
        log.audit.alarms.close();
        log.timer ??= setTimeout(() => void this.#alone(() => this.#retire(epoch, log)), GRACE_MS).unref();
      }
      for (let epoch = 0; epoch < currentEpoch; epoch++) if (!this.#open.has(epoch)) await this.#trim(epoch);
      this.#open.set(currentEpoch, { audit });
      return audit;
    });
  }

  /** @param current the audit of the root that is being served */
  administered(current: KmsAudit): AdministeredAudit {
    const writers = new Map([...this.#open].map(([epoch, { audit }]) => [epoch, audit.log]));
    return { ...current, directory: this.#directory, writers };
  }

  close(): Promise<void> {
    return this.#alone(async () => {
      for (const epoch of this.#open.keys()) await this.#close(epoch);
    });
  }

  /** Never rejects. */
  async #retire(epoch: number, log: OpenLog): Promise<void> {
    // A rollback may have opened it anew.
    if (this.#open.get(epoch) !== log) return;
    await this.#close(epoch).catch((error: unknown) => this.#warn(epoch, error));
    await this.#trim(epoch);
  }

  async #close(epoch: number): Promise<void> {
    const log = this.#open.get(epoch);
    this.#open.delete(epoch);
    clearTimeout(log?.timer);
    await log?.audit.close();
  }

  async #trim(epoch: number): Promise<void> {
    if (this.#directory !== null)
      await trimLog(logDirectory(this.#directory, epoch)).catch((error: unknown) => this.#warn(epoch, error));
  }

  #warn(epoch: number, error: unknown): void {
    this.#services.log.warn(
      { error: messageChain(error) },
      `the audit log of root epoch ${epoch} keeps its unused room`,
    );
  }
}
