import { judgeEvidence } from '../../attestation/verdict/judge-evidence.js';
import type { JudgeOptions } from '../../attestation/verdict/options.js';
import type { Claims, EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { messageChain } from '../../lib/errors/base.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import type { Row } from './rows.js';

/**
 * Checks that the TLS connection ends in the machine that was judged. If not, the server may have passed on
 * the evidence of another one. That is no reason to refuse: a gateway may stand between.
 * @param certificate of the server, DER; null over plain HTTP
 */
export async function connectionRow(
  { claims }: EvidenceVerdict,
  certificate: Uint8Array | null,
  options: JudgeOptions,
): Promise<Row> {
  const row = (result: Row['result'], detail: string): Row => ({ name: 'connection', result, detail });
  if (certificate === null) return row('not checked', 'plain HTTP: anybody on the way may have answered');
  const server = await judgeServer(certificate, options);
  if (server === null)
    return row('not checked', 'nothing attests its TLS key: evidence of another machine may have been passed on');
  if (server.refusal !== null)
    return row('warning', `the evidence for its TLS key is refused: ${messageChain(server.refusal)}`);
  if (claims['appInfoBootTime'] === undefined) return row('not checked', 'this evidence does not tell its machine');
  return isSameMachine(claims, server.claims)
    ? row('passed', 'the same machine attests its TLS key')
    : row('warning', 'its TLS key is that of another machine, which passed on this evidence');
}

/** null when there is no evidence in the certificate. */
async function judgeServer(certificate: Uint8Array, options: JudgeOptions): Promise<EvidenceVerdict | null> {
  try {
    return await judgeEvidence(certificate, options);
  } catch (error) {
    if (error instanceof VerifyInputError) return null;
    throw error;
  }
}

/** Events that the application emits after the boot do not matter. */
function isSameMachine(one: Claims, other: Claims): boolean {
  // Enclaves of one image have equal measurements: the module id tells them apart.
  const [a, b] = [one, other].map(({ teeVariant, appInfoBootTime, launch }) =>
    JSON.stringify([teeVariant, appInfoBootTime, isJsonObject(launch) ? launch['moduleId'] : null]),
  );
  return a === b;
}
