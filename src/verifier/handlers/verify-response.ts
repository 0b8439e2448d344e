import type { MessageInitShape } from '@bufbuild/protobuf';
import type { VerifyResponseSchema } from '../../../gen/dstack/verifier/v1/verifier_pb.ts';
import { isUndecided } from '../../attestation/verdict/summary.ts';
import type { EvidenceVerdict } from '../../attestation/verdict/verdict.ts';
import { messageChain } from '../../lib/errors/base.ts';

/** A text that quotes the request may hold half a surrogate pair, which has no UTF-8 form. */
export function responseOf(verdict: EvidenceVerdict): MessageInitShape<typeof VerifyResponseSchema> {
  const { accepted, refusal, simulated, application, tlsKey } = verdict;
  return {
    accepted,
    summary: verdict.summary.toWellFormed(),
    code: refusal?.code ?? '',
    reason: refusal === null ? '' : messageChain(refusal).toWellFormed(),
    nextSteps: [...verdict.nextSteps],
    undecided: isUndecided(verdict),
    simulated,
    imageVouchedBy: verdict.imageVouchedBy ?? '',
    checks: verdict.checks.map((check) => ({
      name: check.name,
      tier: check.tier,
      value: String(check.value ?? ''),
      code: check.refusal?.code ?? '',
    })),
    rows: verdict.rows.map(({ name, result, detail }) => ({ name, result, detail: detail.toWellFormed() })),
    ...(application === null ? {} : { application }),
    ...(tlsKey === null ? {} : { tlsKey }),
    gpus: verdict.gpus.map((statement) => {
      const { kind, chip, ueid } = statement.proven;
      return { kind, chip, ueid, statementJson: JSON.stringify(statement) };
    }),
    claimsJson: JSON.stringify(verdict.claims),
  };
}
