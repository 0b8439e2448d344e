// Verdicts in this process, on machines of the test seed.
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { recordedSources } from '../../../src/attestation/sources.ts';
import { judgeAnswer } from '../../../src/attestation/verdict/judge-answer.ts';
import type { AnswerOptions } from '../../../src/attestation/verdict/request.ts';
import type { EvidenceVerdict, RowName } from '../../../src/attestation/verdict/verdict.ts';
import { developmentRootFiles } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { NOW, SEED } from '../development-kms.ts';
import { attestationOf } from './machines.ts';
import { oneCheck } from './one-check.ts';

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
