// Verdicts in this process, on machines of the test seed.
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.js';
import { recordingJson } from '../../../src/attestation/recording.js';
import { recordedSources } from '../../../src/attestation/sources.js';
import { judgeAnswer } from '../../../src/attestation/verdict/judge-answer.js';
import type { AnswerOptions } from '../../../src/attestation/verdict/request.js';
import type { EvidenceVerdict, RowName } from '../../../src/attestation/verdict/verdict.js';
import { developmentRootFiles } from '../../../src/simulator/roots.js';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.js';
import { NOW, SEED } from '../development-kms.js';
import { attestationOf } from './machines.js';
import { oneCheck } from './one-check.js';

export const TRUST = {
  at: new Date(NOW * 1000),
  sources: recordedSources(recordingJson(vendorAnswers(SEED, { now: NOW }))),
  roots: Object.values(developmentRootFiles(SEED)).map((pem) => Buffer.from(pem)),
};

/** The same collateral without AMD's revocation lists. */
export const COLLATERAL_WITHOUT_AMD_LISTS = recordingJson(
  vendorAnswers(SEED, { now: NOW }).filter(({ url }) => !/\/vcek\/v1\/\w+\/crl$/.test(url)),
);
export const WITHOUT_AMD_LISTS = recordedSources(COLLATERAL_WITHOUT_AMD_LISTS);

/** A machine answers `CHALLENGE`. Without `accept`, only the given expectations decide. */
export async function verdictOn(
  source: EvidenceSource | Uint8Array,
  options: Partial<AnswerOptions> = {},
): Promise<EvidenceVerdict> {
  const evidence = source instanceof Uint8Array ? source : Buffer.from(await attestationOf(source));
  return (await judgeAnswer(evidence, oneCheck({ ...TRUST, ...options }))).verdict;
}

/** `<result>: <detail>`; undefined without such a row. */
export function rowOf({ rows }: EvidenceVerdict, wanted: RowName): string | undefined {
  const row = rows.find(({ name }) => name === wanted);
  return row && `${row.result}: ${row.detail}`;
}
