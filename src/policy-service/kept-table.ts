import type { DatabaseAddress } from './database/database-url.ts';
import { PolicyTable } from './database/policy-table.ts';
import { withTimeLimit } from '../lib/async/time-limit.ts';
import { messageChain } from '../lib/errors/base.ts';
import { CommandError } from '../lib/errors/command-error.ts';
import type { Log } from '../lib/log/log.ts';

/** Milliseconds from the start of a question for which it waits for a new connection. The attempt then goes on without it. */
const PATIENCE_MS = 4_000;
/** Milliseconds after which a failure counts as slow. */
export const SLOW_MS = 1_000;
/** Milliseconds between two attempts to replace a connection that works. */
const RENEW_MS = 5_000;
/** Milliseconds between two reminders of one failure. */
export const REMIND_MS = 60_000;

/** The connection of a policy service. One that works is closed only when its replacement has logged in. */
export class KeptTable {
  readonly #address: DatabaseAddress;
  readonly #log: Log;
  readonly #now: () => number;
  readonly #warnings = new Set<string>();
  #table: PolicyTable | null = null;
  #opening: Promise<PolicyTable> | null = null;
  #work: Promise<unknown> = Promise.resolve();
  #renewedAt = -Infinity;
  #toldAt = -Infinity;
  #isClosed = false;

  /** @param now milliseconds */
  constructor(address: DatabaseAddress, log: Log, now: () => number) {
    this.#address = address;
    this.#log = log;
    this.#now = now;
  }

  /** One call at a time. A kept connection may have ended unnoticed, or lead to a former primary. So a new one gets a try too. */
  async use<T>(work: (table: PolicyTable) => Promise<T>): Promise<T> {
    const [kept, start] = [this.#table, this.#now()];
    if (kept?.isUsable) {
      if (kept.isOld) this.#renew();
      try {
        return await (this.#work = work(kept));
      } catch (error) {
        // The server has answered, though late. Another connection would wait for the same lock.
        if (kept.isUsable && this.#now() - start > SLOW_MS) throw error;
      }
    }
    if (kept !== null && !kept.isUsable && kept === this.#table) this.#keep(null);
    const next = this.#table !== kept && this.#table !== null ? Promise.resolve(this.#table) : this.#open();
    const table = await withTimeLimit(next, Math.max(SLOW_MS, start + PATIENCE_MS - this.#now()), () => {
      throw new CommandError('UNAVAILABLE', 'the policy database cannot be used: no server has answered in time');
    });
    return (this.#work = work(table));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#table?.close();
  }

  /** No caller waits for this. */
  #renew(): void {
    if (this.#opening !== null || this.#now() - this.#renewedAt < RENEW_MS) return;
    this.#renewedAt = this.#now();
    this.#open().catch((cause: unknown) => {
      // The thief of a withdrawn CA could otherwise keep the old connection in use, by refusing new ones.
      if (this.#table?.hasLostTrust()) this.#keep(null);
      if (!this.#table?.isUsable || this.#now() - this.#toldAt < REMIND_MS) return;
      this.#toldAt = this.#now();
      this.#log.warn(
        { error: messageChain(cause) },
        'no new connection to the policy database can be had, so the old one stays in use',
      );
    });
  }

  #open(): Promise<PolicyTable> {
    return (this.#opening ??= PolicyTable.open(this.#address, (text) => this.#warnOnce(text))
      .then((table) => {
        this.#keep(table);
        if (this.#isClosed) void table.close();
        return table;
      })
      .finally(() => (this.#opening = null)));
  }

  #keep(table: PolicyTable | null): void {
    const old = this.#table;
    this.#table = table;
    const close = (): unknown => old?.close();
    void this.#work.then(close, close);
  }

  #warnOnce(text: string): void {
    if (!this.#warnings.has(text)) this.#log.warn({ error: text }, 'the policy database is not set up safely');
    this.#warnings.add(text);
  }
}
