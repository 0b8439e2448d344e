import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import type { GpuEvidence, GpuSource } from '../attestation/evidence/gpu-source.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { bindGpus, boottimeGpuEvidence, check32Bytes } from './gpu-evidence.ts';
import type { Quoter } from './quote.ts';
import { passedOn } from './requester.ts';
import { type StatementFields, statementOf } from './statement.ts';

/** Wishes of a caller; empty byte arrays stand for none. */
export interface MachineQuestion extends StatementFields {
  readonly includeBoottimeGpuEvidence: boolean;
  /** 32 bytes of a verifier who wants the GPUs attested too. */
  readonly gpuChallenge: Uint8Array;
  /** With it: SHA-256 of the session key's SPKI. */
  readonly sessionKeySha256: Uint8Array;
}

export interface MachineEvidence {
  /** Versioned attestation in its MessagePack form. */
  readonly attestation: Uint8Array;
  readonly boottimeGpuEvidence: GpuEvidence[];
  readonly gpuEvidence: GpuEvidence[];
}

export interface MachineParts {
  readonly quoter: Pick<Quoter, 'attestV1'>;
  readonly gpus: GpuSource;
}

/**
 * Evidence of the machine, over the caller's report data or over that of its GPUs.
 * @throws ServiceError INVALID_ARGUMENT naming the field; else as `Quoter.attestV1` and `GpuSource.collect`
 */
export async function attestMachine(
  { quoter, gpus }: MachineParts,
  question: MachineQuestion,
  call: EvidenceOptions,
): Promise<MachineEvidence> {
  const { gpuChallenge, sessionKeySha256 } = question;
  checkQuestion(question);
  const sessionKey = sessionKeySha256.length > 0 ? sessionKeySha256 : undefined;
  const options = gpuChallenge.length > 0 ? passedOn(call) : call;
  const bound =
    gpuChallenge.length > 0
      ? await bindGpus(gpus, gpuChallenge, sessionKey, options)
      : { reportData: statementOf(question), evidence: [] };
  return {
    attestation: await quoter.attestV1(bound.reportData, options),
    boottimeGpuEvidence: question.includeBoottimeGpuEvidence ? await boottimeGpuEvidence(gpus) : [],
    gpuEvidence: [...bound.evidence],
  };
}

/** @throws ServiceError INVALID_ARGUMENT */
function checkQuestion({
  reportData,
  challenge,
  siteStatement,
  gpuChallenge,
  sessionKeySha256,
}: MachineQuestion): void {
  if (gpuChallenge.length > 0) {
    check32Bytes('gpu_challenge', gpuChallenge);
    if (challenge?.length) throw invalidArgument('give challenge or gpu_challenge, not both');
    if (siteStatement?.length) throw invalidArgument('give site_statement or gpu_challenge, not both');
    if (reportData.length > 0)
      throw invalidArgument('report_data must be empty with gpu_challenge, which determines the report data');
  } else if (sessionKeySha256.length > 0) throw invalidArgument('session_key_sha256 needs gpu_challenge');
  if (sessionKeySha256.length > 0) check32Bytes('session_key_sha256', sessionKeySha256);
}
