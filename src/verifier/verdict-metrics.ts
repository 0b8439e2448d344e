import { isUndecided } from '../attestation/verdict/summary.ts';
import type { EvidenceVerdict } from '../attestation/verdict/verdict.ts';
import { messageChain } from '../lib/errors/base.ts';
import type { Log } from '../lib/log/log.ts';
import { Counter } from '../lib/metrics/counter.ts';

/** A reason may quote the request. */
const MAX_LOGGED = 512;

type Outcome = 'accepted' | 'simulated' | 'refused' | 'undecided';

/** Counts verdicts, and logs those that do not accept. Codes are those of our errors, so no client can add a series. */
export class VerdictMetrics {
  readonly counter = new Counter<{ readonly outcome: Outcome; readonly code: string }>(
    'dstack_verifier_verdicts_total',
    'Verdicts. The outcome is accepted, simulated (accepted, but not hardware), refused or undecided.',
    [{ outcome: 'accepted', code: '' }],
  );
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  count(verdict: Pick<EvidenceVerdict, 'refusal' | 'simulated'>, sender: string): void {
    const { refusal, simulated } = verdict;
    const ifAccepted = simulated ? 'simulated' : 'accepted';
    const outcome = refusal === null ? ifAccepted : isUndecided(verdict) ? 'undecided' : 'refused';
    this.counter.add({ outcome, code: refusal?.code ?? '' });
    if (refusal === null) return;
    const fields = { outcome, code: refusal.code, reason: messageChain(refusal).slice(0, MAX_LOGGED), sender };
    this.#log[outcome === 'undecided' ? 'warn' : 'info'](fields, 'evidence not accepted');
  }
}
