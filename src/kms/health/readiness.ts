import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { messageChain } from '../../lib/errors/base.ts';

/** Every check of a KMS. A new one does not compile until `cli/kms/check/command.ts` accounts for it. */
export type CheckName =
  | 'root keys'
  | 'in service'
  | 'policy'
  | 'audit log'
  | 'certificates'
  | 'clock'
  | 'collateral'
  | 'epochs'
  | 'replicas'
  | 'backup'
  | 'root epochs';

/** Result of one check of the conditions for service. */
export interface CheckResult extends Omit<Problem, 'status'> {
  readonly name: string;
  /** With `ok`, both texts are "". */
  readonly status: 'ok' | Problem['status'];
}

export interface ReadinessReport {
  readonly ready: boolean;
  readonly checks: readonly CheckResult[];
}

/** Something that keeps a KMS from its work, or soon will. */
export interface Problem {
  /**
   * `failed`: this KMS can serve nobody, or must not, and load balancers should send callers to another one. `warning`:
   * it still serves. What fails for all replicas at once while they can still serve must be a warning.
   */
  readonly status: 'warning' | 'failed';
  /** For anybody: without paths, addresses or measurements. */
  readonly reason: string;
  /** For operators; "" for nothing more. */
  readonly detail: string;
  /** The KMS may still give keys that a revocation, or the steps after a leak, should have ended. */
  readonly risksRevocation?: boolean;
}

/** Looks at one condition; null when all is well. Runs for every request to `/ready`, so it must be cheap. */
export type Check = () => Problem | null | Promise<Problem | null>;

/** Milliseconds that a check may take. Probes of load balancers wait for a second. */
const PATIENCE_MS = 700;

/** Milliseconds after which a result is too old for an operator, and for which a new one is then awaited. */
const FOR_OPERATOR = { oldMs: 20_000, patienceMs: 5_000 };

const NOT_KNOWN: Problem = { status: 'failed', reason: 'not known yet', detail: '' };

interface PatientCheck {
  readonly check: Check;
  last: Problem | null;
  lastAt: number;
  running: Promise<void> | null;
}

/** The named checks that decide whether callers should be sent to this KMS. */
export class Readiness<Name extends string = CheckName> {
  readonly #checks = new Map<string, PatientCheck>();

  /** Adds a check, or replaces that of the same name, whose last result counts until the new one has answered. */
  set(name: Name, check: Check): void {
    const { last = NOT_KNOWN } = this.#checks.get(name) ?? {};
    this.#checks.set(name, { check, last, lastAt: performance.now(), running: null });
  }

  /** Runs every check. Never rejects. */
  report(): Promise<ReadinessReport> {
    return this.#report(patiently);
  }

  /** As `report`, for somebody who asks once: a result from long ago does not stand in for a check that is slow. */
  currentReport(): Promise<ReadinessReport> {
    return this.#report(currently);
  }

  async #report(resultOf: (state: PatientCheck) => Promise<Problem | null>): Promise<ReadinessReport> {
    const checks = await Promise.all(
      [...this.#checks].map(async ([name, check]): Promise<CheckResult> => {
        const problem = await resultOf(check);
        return problem === null ? { name, status: 'ok', reason: '', detail: '' } : { name, ...problem };
      }),
    );
    return { ready: checks.every(({ status }) => status !== 'failed'), checks };
  }
}

/**
 * A check that answers in time: while it is slow, its last result counts. It runs once at a time, however many ask.
 */
async function patiently(state: PatientCheck, patienceMs = PATIENCE_MS): Promise<Problem | null> {
  const run = async (): Promise<void> => {
    try {
      state.last = await state.check();
    } catch (error) {
      state.last = { status: 'failed', reason: 'the check itself failed', detail: messageChain(error) };
    }
    state.lastAt = performance.now();
  };
  state.running ??= run().finally(() => (state.running = null));
  await withTimeLimit(state.running, patienceMs, () => undefined);
  return state.last;
}

async function currently(state: PatientCheck): Promise<Problem | null> {
  const { oldMs, patienceMs } = FOR_OPERATOR;
  const isOld = (): boolean => performance.now() - state.lastAt > oldMs;
  if (!isOld()) return patiently(state);
  const problem = await patiently(state, patienceMs);
  if (!isOld() || problem?.status === 'failed') return problem;
  return { ...NOT_KNOWN, detail: `the check has not ended within ${patienceMs} ms` };
}
