import { parseGpuBundle } from '../../attestation/gpu/evidence.ts';
import { KeptGpuAnswers } from '../../attestation/gpu/kept-answers.ts';
import { readPublished } from '../../attestation/gpu/published.ts';
import { recordedGpuAnswer, recordedGpuAnswers, recordedGpuQuestion } from '../../attestation/gpu/recorded-answers.ts';
import { parseReport } from '../../attestation/gpu/report.ts';
import type { AnswerValidity, GpuAnswers, GpuQuestion } from '../../attestation/gpu/options.ts';
import { judgeGpus } from '../../attestation/gpu/verify.ts';
import type { RecordedAnswer } from '../../attestation/recording.ts';
import { type ExplicitRoot, explicitRootsOf } from '../../attestation/roots/given-roots.ts';
import { nvidiaRoots } from '../../attestation/roots/nvidia-roots.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { printable } from '../../lib/encoding/printable.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import type { CommandIo } from '../command-io.ts';
import { onlineGpuAnswers } from '../online-sources.ts';
import type { Answer, RecordContext } from './record.ts';

/** A verifier may tolerate any of this, and then needs all answers. */
const ANY_FIRMWARE = {
  allowTrailingZeros: true,
  allowSignersOnHold: true,
  toleratedMeasurements: Array.from({ length: 256 }, (_, index) => index),
};

export interface GpuRecording {
  /** Verified answers; also those that revoke a key. */
  readonly answers: readonly Answer[];
  /** Why these GPUs are refused, or their answers incomplete or not fresh; null when all is well. */
  readonly problem: VerificationError | CollateralError | null;
}

/**
 * Looks up what NVIDIA publishes and a verdict on these GPUs needs, and says what is missing. The evidence must be
 * genuine, but may be old.
 * @param before text of an earlier recording, whose answers count unless there are newer ones; null for none
 * @throws VerificationError, CollateralError
 */
export async function recordGpuAnswers(
  bundles: readonly Uint8Array[],
  before: string | null,
  { places, explicit }: RecordContext,
  io: CommandIo,
): Promise<GpuRecording> {
  const evidence = bundles.flatMap(parseGpuBundle);
  const [first] = evidence;
  if (first === undefined) throw new VerifyInputError('USAGE', 'the evidence is of no GPU');
  const gpus = onlineGpuAnswers(places.gpus);
  const stale: CollateralError[] = [];
  const kept = new KeptGpuAnswers(gpus, io.now, before === null ? null : recordedGpuAnswers(before), (error) =>
    stale.push(error),
  );
  const answers: Answer[] = [];
  const recording: GpuAnswers = {
    async lookUp(question) {
      const answer = await kept.lookUp(question);
      answers.push(recordedGpuAnswer(question, answer));
      return answer;
    },
  };
  const { nonce } = parseReport(first.report, { allowTrailingZeros: true });
  const options = { now: io.now(), nonce, roots: nvidiaRoots(), extraRoots: gpuRootsAmong(explicit), ...ANY_FIRMWARE };
  try {
    const { failures } = await judgeGpus(evidence, { ...options, answers: recording });
    const [failure] = failures;
    if (answers.length === 0 && failure !== undefined) throw failure;
    const [problem = null, ...others] = [...failures, ...stale];
    for (const error of others) io.err(`${error.code}: ${messageChain(error)}`);
    return { answers, problem };
  } catch (error) {
    // A verifier that uses the recording must learn of a revocation too.
    if (error instanceof VerificationError && answers.length > 0) return { answers, problem: error };
    throw error;
  }
}

/** An entry of a recording that verifies. */
export interface VerifiedGpuAnswer extends AnswerValidity {
  readonly question: GpuQuestion;
  /** The entry as `dstack collateral fetch` writes it. */
  readonly recorded: RecordedAnswer;
  /** Its content in a few words. */
  readonly summary: string;
}

/**
 * @param extraRoots trust anchors beside NVIDIA's, DER
 * @param now unix seconds
 * @throws CollateralError, VerificationError
 */
export function verifyGpuAnswer(
  entry: RecordedAnswer,
  extraRoots: readonly Uint8Array[],
  now: number,
): VerifiedGpuAnswer {
  const question = recordedGpuQuestion(entry, extraRoots);
  const answer = readPublished(question, entry.body);
  const verified = { question, recorded: recordedGpuAnswer(question, answer), ...question.verify(answer, now) };
  if (question.kind === 'status') return { ...verified, summary: `status ${question.read(answer, now).state}` };
  const { product, version, measurements } = question.read(answer, now);
  return { ...verified, summary: printable(`${product}, version ${version}, ${measurements.size} measurements`) };
}

/** Names an answer for people. */
export function gpuAnswerName({ key, chain: [certificate] }: GpuQuestion): string {
  if (certificate === undefined) return `Reference measurements ${key}`;
  return `OCSP answer about the certificate with serial number ${hex(parseCertificate(certificate).serial)}`;
}

/** DER of the given roots that could be in place of NVIDIA's. */
export function gpuRootsAmong(explicit: readonly ExplicitRoot[]): readonly Uint8Array[] {
  return explicitRootsOf('gpu', explicit).map(({ raw }) => raw);
}
