import { hash } from 'node:crypto';
import type { DatabaseAddress } from './database/database-url.ts';
import { type NewestRevision, NO_POLICY_YET, type PolicyTable } from './database/policy-table.ts';
import { mayDescendFrom } from '../kms/policy/file/lineage.ts';
import { POLICY_FORMAT } from '../kms/policy/file/policy-format.ts';
import {
  goesBack,
  lackOf,
  NO_REVISION,
  withLostRevision,
  type Revision,
  revisionOf,
} from '../kms/authorization/revision.ts';
import type { Concern } from '../kms/policy/webhook/service-concerns.ts';
import { withTimeLimit } from '../lib/async/time-limit.ts';
import { readJson } from '../lib/encoding/json.ts';
import { messageChain } from '../lib/errors/base.ts';
import { FormatError, tryRead } from '../lib/errors/format-error.ts';
import { PolicyError, PolicyWentBack } from '../lib/errors/policy-error.ts';
import type { Log } from '../lib/log/log.ts';
import { KeptTable, REMIND_MS, SLOW_MS } from './kept-table.ts';
import type { PolicyReading, PolicyStore } from './policy-store.ts';

/** Milliseconds after a failure in which callers get that failure, so that a crowd opens no flood of connections. */
const REST_MS = 250;
/** Milliseconds for which a caller waits while the database is known to be silent. */
const BRIEF_MS = 250;
const MAX_PROBLEMS = 16;

interface Failure {
  readonly error: PolicyError;
  readonly since: number;
  readonly at: number;
  /** `row` if the database has answered, with a revision that must not decide. */
  readonly kind: 'row' | 'quick' | 'slow';
}

/** The table is gone or empty, although this process has served a revision of it. */
class TableLost extends PolicyError {}

interface Loaded {
  /** Of the row. */
  readonly id: string;
  /** An error for a row that must not decide. */
  readonly reading: PolicyReading | PolicyError;
  readonly concerns: readonly Concern[];
  /** When a row was read of which a whole part cannot be used. */
  readonly unusableSince?: number;
}

/**
 * Asks the database for its newest revision before every answer. Callers who come during a
 * question share the next one, so nobody gets what was read before they asked.
 */
export class DatabaseStore implements PolicyStore {
  readonly refusal = 'the newest revision of the policy cannot be confirmed: see the log of the policy service';
  readonly #table: KeptTable;
  readonly #log: Log;
  readonly #now: () => number;
  #loaded: Loaded | null = null;
  /** The last revision that has decided. Upstream's KMS remembers none itself. */
  #served = NO_REVISION;
  /** The time of that revision's row. */
  #servedTime = new Date(0);
  /** An edit of a database that had gone back. It has never decided, but its editor was told that it is stored. */
  #stray: Revision | null = null;
  /** The revision for whose lack the database was last refused. */
  #missed = NO_REVISION;
  #underWay: Promise<PolicyReading> | null = null;
  #next: Promise<PolicyReading> | null = null;
  #failure: Failure | null = null;
  #told = { text: '', at: 0 };

  /** @param now milliseconds */
  constructor(address: DatabaseAddress, log: Log, now: () => number) {
    this.#table = new KeptTable(address, log, now);
    this.#log = log;
    this.#now = now;
  }

  current(): Promise<PolicyReading> {
    const [failure, reading] = [this.#failure, this.#share()];
    return failure?.kind === 'slow' ? withTimeLimit(reading, BRIEF_MS, () => Promise.reject(failure.error)) : reading;
  }

  concerns(): Concern[] {
    if (this.#failure !== null) return [this.#failure.error instanceof PolicyWentBack ? 'went-back' : 'database'];
    return [...(this.#loaded?.concerns ?? [])];
  }

  missedRevision(): Revision | null {
    const error = this.#failure?.error;
    return error instanceof PolicyWentBack || error instanceof TableLost ? this.#missed : null;
  }

  unusableSeconds(): number {
    const since = this.#failure?.since ?? this.#loaded?.unusableSince;
    return since === undefined ? 0 : (this.#now() - since) / 1000;
  }

  close(): Promise<void> {
    return this.#table.close();
  }

  #share(): Promise<PolicyReading> {
    if (this.#next !== null) return this.#next;
    if (this.#underWay === null) return this.#ask();
    const askNext = (): Promise<PolicyReading> => {
      this.#next = null;
      return this.#ask();
    };
    return (this.#next = this.#underWay.then(askNext, askNext));
  }

  #ask(): Promise<PolicyReading> {
    const failure = this.#failure;
    const isResting = failure !== null && failure.kind !== 'row' && this.#now() - failure.at < REST_MS;
    if (isResting) return Promise.reject(failure.error);
    return (this.#underWay = this.#confirm().finally(() => (this.#underWay = null)));
  }

  async #confirm(): Promise<PolicyReading> {
    const start = this.#now();
    let hasRow = false;
    try {
      const { reading } = await this.#table.use((table) => this.#load(table));
      hasRow = true;
      if (reading instanceof PolicyError) throw reading;
      if (this.#failure !== null) this.#log.info({}, 'the policy database can be used again');
      this.#failure = null;
      return reading;
    } catch (cause) {
      const error = cause instanceof PolicyError ? cause : new PolicyError('BACKEND_UNAVAILABLE', messageChain(cause));
      const at = this.#now();
      if (this.#failure === null || error.message !== this.#told.text || at - this.#told.at >= REMIND_MS) {
        this.#told = { text: error.message, at };
        this.#log.warn({ error: error.message }, 'the newest revision cannot be confirmed, so nobody gets a decision');
      }
      const speed = at - start > SLOW_MS ? 'slow' : 'quick';
      this.#failure = { error, at, kind: hasRow ? 'row' : speed, since: this.#failure?.since ?? at };
      throw error;
    }
  }

  async #load(table: PolicyTable): Promise<Loaded> {
    const id = await table.newestId();
    if (id !== this.#loaded?.id) {
      const row = await table.newest();
      if (row === null) throw this.#noPolicy();
      this.#loaded = this.#understand(row);
    }
    return this.#loaded;
  }

  #noPolicy(): PolicyError {
    const missed = (this.#missed = this.#stray ?? this.#served);
    if (missed.number === 0) return new PolicyError('BACKEND_UNAVAILABLE', NO_POLICY_YET);
    const text = withLostRevision(`the policy database ${lackOf(missed, NO_REVISION)}`, missed);
    return new TableLost('BACKEND_UNAVAILABLE', text);
  }

  #understand({ id, number, hash: content, document, author, time, follows: isInTable }: NewestRevision): Loaded {
    const json = tryRead(() => readJson(document));
    // The table begins with an import, and only the lineage knows the revisions before that.
    const isInLineage = mayDescendFrom(json);
    const follows = (earlier: Revision): boolean => isInTable(earlier) && isInLineage(earlier);
    const [before, revision] = [this.#served, { number, hash: content }];
    const refused = (reading: PolicyError): Loaded => ({ id, reading, concerns: [] });
    const lacks = (missed: Revision): Loaded => {
      this.#missed = missed;
      const text = withLostRevision(`the policy database ${lackOf(missed, revision)}`, missed);
      return refused(new PolicyWentBack('BACKEND_ANSWER_INVALID', text));
    };
    const lostStray = this.#stray !== null && !isInTable(this.#stray) ? this.#stray : null;
    // This comes first. No KMS and no backup knows of it, and a repair of the other loss would give it up unnoticed.
    if (lostStray !== null) return lacks(lostStray);
    if (goesBack(before, revision) || !follows(before)) {
      if (time > this.#servedTime) this.#stray = revision;
      return lacks(before);
    }
    const found = json instanceof FormatError ? NO_REVISION : revisionOf(json);
    if (found.number !== number || found.hash !== content)
      return refused(new PolicyError('BACKEND_ANSWER_INVALID', `revision ${number} is not what its row says`));
    const { parts, problems } = POLICY_FORMAT.understand(json);
    const sha256 = hash('sha256', document);
    const mistakes = problems.slice(0, MAX_PROBLEMS).join('; ');
    [this.#served, this.#servedTime, this.#stray] = [revision, time, null];
    this.#log.info({ revision: number, author, sha256 }, 'the policy has a new revision');
    if (mistakes !== '') this.#log.warn({ error: mistakes }, 'entries of the policy are malformed and allow nothing');
    const problem = new PolicyError('BACKEND_ANSWER_INVALID', `revision ${number}: ${mistakes}`);
    const reading = { read: () => parts, sha256, problem, revision, follows };
    if (Object.values(parts).includes(null))
      return { id, reading, concerns: ['stale', 'malformed'], unusableSince: this.#now() };
    return { id, reading, concerns: mistakes === '' ? [] : ['mistake'] };
  }
}
