import { gpusInAnswer, unboundGpusIn } from '../../attestation/forms/gpu-answer.js';
import { nestedEvidence } from '../../attestation/forms/nested-evidence.js';
import { jsonIn } from '../../attestation/forms/unwrap.js';
import { type DetailedVerdict, judgeInDetail } from '../../attestation/verdict/detailed-verdict.js';
import type { JudgeOptions } from '../../attestation/verdict/options.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { expectedGpus, type WantedGpus } from './gpus.js';
import { type Row, rowsOf } from './rows.js';
import { judgeUnboundGpus } from './unbound-gpus.js';

export interface Judgement extends DetailedVerdict {
  readonly rows: readonly Row[];
  /** What the user can do about a refusal. */
  readonly hint?: string;
}

/** Judges saved evidence, and names what else it holds. @throws VerifyInputError */
export async function judgeFile(evidence: Uint8Array, options: JudgeOptions, gpus: WantedGpus): Promise<Judgement> {
  const judgement = await judgeContent(evidence, options, gpus);
  const others = nestedEvidence(jsonIn(evidence));
  if (others.length === 0) return judgement;
  const row: Row = { name: 'other evidence', result: 'not checked', detail: `at ${others.join(', ')}` };
  return { ...judgement, rows: [...judgement.rows, row] };
}

async function judgeContent(evidence: Uint8Array, options: JudgeOptions, gpus: WantedGpus): Promise<Judgement> {
  const unbound = unboundGpusIn(evidence);
  if (unbound?.isAlone === true) {
    if (Object.keys(options.expected ?? {}).length > 0)
      throw new VerifyInputError(
        'USAGE',
        'this is evidence of GPUs alone: it has no application, image or report data, and --challenge needs --gpus',
      );
    const { verdict, row } = await judgeUnboundGpus(unbound, null, options, gpus);
    return { verdict, confirmed: null, rows: [row] };
  }
  if (gpus.count !== null && (unbound === null || gpusInAnswer(evidence).bundles.length > 0)) {
    const expected = { ...expectedGpus(evidence, gpus.count, gpus.challenge), ...gpus.tolerance };
    const judged = await judgeInDetail(evidence, { ...options, gpus: expected });
    return { ...judged, rows: rowsOf(judged.verdict, gpus.challenge === null ? 'nothing' : 'challenge') };
  }
  const machine = await judgeInDetail(evidence, options);
  const rows = rowsOf(machine.verdict, options.expected?.challenge === undefined ? 'report data' : 'challenge');
  if (unbound === null || !machine.verdict.accepted) return { ...machine, rows };
  const { verdict, row } =
    gpus.count === null
      ? { verdict: machine.verdict, row: GPUS_NOT_ASKED }
      : await judgeUnboundGpus(unbound, machine.verdict, options, gpus);
  return {
    ...machine,
    verdict,
    rows: [...rows.filter(({ name }) => name !== 'GPUs'), row],
    ...(verdict.refusal?.code === 'GPU_NOT_ATTESTED'
      ? { hint: 'To accept such GPUs, add --gpu-tolerate unbound.' }
      : {}),
  };
}

const GPUS_NOT_ASKED: Row = {
  name: 'GPUs',
  result: 'not checked',
  detail: 'nvidia_payload has reports, which nothing binds to this machine; name the number of GPUs to check them',
};
