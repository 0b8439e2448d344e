import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { PolicyError, PolicyWentBack } from '../../lib/errors/policy-error.ts';
import type { Log } from '../../lib/log/log.ts';
import type { Problem } from '../health/readiness.ts';
import {
  goesBack,
  lackOf,
  NO_REVISION,
  withLostRevision,
  type Revision,
  SEEN_HEADER,
  writeRevision,
} from '../authorization/revision.ts';

/** Milliseconds for which a decision waits until a new revision is on the disk. */
const WRITE_PATIENCE_MS = 1_000;
/** One URL may lead to several instances, and each remembers a revision of its own. */
const MAX_OF_SERVICE = 8;

export interface OfferedRevision extends Revision {
  /** The number in the request, or null if the policy does not descend from that revision. Missing where nobody can tell. */
  readonly follows?: number | null | undefined;
  /** False if the request that reached the service named no revision. */
  readonly told?: boolean | undefined;
}

/** The highest revision of its policy that a KMS has seen. It takes no answer from a policy that lacks this revision. */
export class SeenRevision {
  /** Names the policy in the record, since another policy has numbers of its own. */
  readonly source: string;
  readonly #log: Pick<Log, 'info' | 'warn' | 'error'>;
  #highest = NO_REVISION;
  #refusal: string | null = null;
  #isUntold = false;
  readonly #ofService = new Map<string, Revision>();
  #record: ((revision: Revision) => Promise<void>) | null = null;
  #recorded = NO_REVISION;
  #writing: Promise<void> | null = null;
  #writeFailure: string | null = null;

  constructor(source: string, log: Pick<Log, 'info' | 'warn' | 'error'>) {
    this.source = source;
    this.#log = log;
  }

  get highest(): Revision {
    return this.#highest;
  }

  /** True if the last answer was refused. */
  get isRefusing(): boolean {
    return this.#refusal !== null;
  }

  /**
   * The revisions that the policy's reader has offered in vain, or has said that it misses, since the last accepted answer.
   * A repaired policy must follow them too. They serve only for advice.
   */
  get ofService(): readonly Revision[] {
    return [...this.#ofService.values()];
  }

  noteOfService({ number, hash }: Revision): void {
    if (number === 0) return;
    const key = writeRevision({ number, hash });
    this.#ofService.delete(key);
    this.#ofService.set(key, { number, hash });
    for (const old of [...this.#ofService.keys()].slice(0, -MAX_OF_SERVICE)) this.#ofService.delete(old);
  }

  /**
   * Goes on from the record on the disk. That replaces whatever was seen since the start, which was not held against it.
   * @param record writes a higher revision
   */
  resume(recorded: Revision | undefined, record: (revision: Revision) => Promise<void>): void {
    this.#highest = recorded ?? this.#highest;
    this.#recorded = recorded ?? NO_REVISION;
    this.#record = record;
    this.write();
  }

  /**
   * @param asked the highest revision when the request left. An answer may be overtaken by that of a later request.
   * @throws PolicyWentBack; PolicyError if the service was not told the revision that a newer one must descend from
   */
  accept(offered: OfferedRevision, asked = this.#highest): void {
    const highest = this.#highest;
    const isForked = offered.number > asked.number && (offered.follows ?? null) !== asked.number;
    if (asked.number > 0) this.#noteTold(offered.told !== false);
    if (goesBack(asked, offered)) throw this.#refuse(asked, offered);
    if (asked.number > 0 && offered.follows !== undefined && isForked)
      throw this.#isUntold ? untoldError(asked, offered) : this.#refuse(asked, offered);
    if (offered.number === highest.number && goesBack(highest, offered)) throw this.#refuse(highest, offered);
    // Only an answer that was held against the highest revision says anything about it.
    if (asked !== highest) return;
    if (this.#refusal !== null) this.#log.info({ revision: offered.number }, 'the policy is accepted again');
    this.#refusal = null;
    this.#ofService.clear();
    if (offered.number === highest.number) return;
    this.#highest = { number: offered.number, hash: offered.hash };
    this.write();
  }

  /** Begins to put the highest revision on record, unless it is there. */
  write(): void {
    const revision = this.#highest;
    if (this.#record === null || this.#writing !== null || revision === this.#recorded) return;
    this.#writing = this.#record(revision).then(
      () => {
        this.#recorded = revision;
        this.#writeFailure = null;
        this.#writing = null;
        return this.write();
      },
      (cause: unknown) => {
        const error = messageChain(cause);
        if (this.#writeFailure === null) this.#log.warn({ error }, UNRECORDED);
        this.#writeFailure = error;
        this.#writing = null;
      },
    );
  }

  /** Waits a moment for a write that is under way, so that a kill right after a decision forgets nothing. Never rejects. */
  written(): Promise<void> | undefined {
    if (this.#writing === null || this.#writeFailure !== null) return undefined;
    return withTimeLimit(this.#writing, WRITE_PATIENCE_MS, () => undefined);
  }

  warnings(): readonly Problem[] {
    const problems: Problem[] = [];
    if (this.#writeFailure !== null)
      problems.push({ status: 'warning', reason: UNRECORDED, detail: this.#writeFailure });
    if (this.#isUntold) problems.push({ status: 'warning', reason: UNTOLD, detail: UNTOLD_WARNING });
    return problems;
  }

  #noteTold(isTold: boolean): void {
    if (!isTold && !this.#isUntold) this.#log.warn({}, UNTOLD_WARNING);
    this.#isUntold = !isTold;
  }

  #refuse(seen: Revision, offered: Revision): PolicyWentBack {
    const text = withLostRevision(`the policy ${lackOf(seen, offered)}`, seen);
    if (text !== this.#refusal) this.#log.error({ revision: offered.number, seen: seen.number }, text);
    this.#refusal = text;
    this.noteOfService(offered);
    return new PolicyWentBack('BACKEND_ANSWER_INVALID', text);
  }
}

const UNRECORDED = "the policy's revision cannot be recorded, so a restart would forget it";
const UNTOLD = `a proxy before the policy service drops the request header ${SEEN_HEADER}`;
const PASS_HEADER = 'Make the proxy pass that header on';
const UNTOLD_WARNING = `${UNTOLD}, so the next edit of the policy will stop every key. ${PASS_HEADER}`;

/** Nothing shows that the policy has gone back, but nothing shows that it has not. */
function untoldError(seen: Revision, offered: Revision): PolicyError {
  return new PolicyError(
    'BACKEND_ANSWER_INVALID',
    `${UNTOLD}, so the service cannot confirm that revision ${offered.number} descends from revision ${seen.number}. ${PASS_HEADER}`,
  );
}
