import { equalBytes } from '../../lib/encoding/bytes.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { certificatePem, parsePemChain } from '../../lib/x509/pem.ts';
import { isSignedBy } from '../../lib/x509/signature.ts';
import { parseRecording, type RecordedAnswer, targetOf } from '../recording.ts';
import { nvidiaRoots } from '../roots/nvidia-roots.ts';
import type { GpuAnswers, GpuQuestion } from './options.ts';
import { publishedBody, publishedUrl, readPublished } from './published.ts';
import { type CertificateQuestion, certificateQuestions, GpuMemory, ReferenceQuestion } from './questions.ts';

/** Has `GpuQuestion.chain` in PEM, so that an OCSP answer can be verified without the evidence it was fetched for. */
const CHAIN_HEADER = 'Certificate-Chain';
const MAX_CHAIN = 4;

/** An answer as an entry of a recording. */
export function recordedGpuAnswer(question: GpuQuestion, answer: Uint8Array): RecordedAnswer {
  const url = publishedUrl(question);
  const headers = question.kind === 'status' ? { [CHAIN_HEADER]: question.chain.map(certificatePem).join('') } : {};
  return { url, target: targetOf(url), status: 200, headers, body: publishedBody(question, answer) };
}

/**
 * The question that an entry of a recording answers, to verify the entry with.
 * @param extraRoots trust anchors beside NVIDIA's, DER
 * @throws VerificationError for certificates that lead to none of them; CollateralError COLLATERAL_ANSWER_INVALID
 */
export function recordedGpuQuestion(
  { target, headers }: RecordedAnswer,
  extraRoots: readonly Uint8Array[],
): ReferenceQuestion | CertificateQuestion {
  const { device, reference } = nvidiaRoots();
  const id = /\/v1\/rim\/([\w.]+)$/.exec(target)?.[1];
  if (id !== undefined) return new ReferenceQuestion(id, { referenceRoot: reference, extraRoots }, new GpuMemory());
  const pem = headers[CHAIN_HEADER];
  const chain = pem === undefined ? [] : parsePemChain(pem, MAX_CHAIN).map(parseCertificate);
  const [question] = certificateQuestions(chain, new GpuMemory());
  if (question === undefined || nameIn(publishedUrl(question)) !== nameIn(target))
    throw new CollateralError(
      'COLLATERAL_ANSWER_INVALID',
      `an OCSP answer lacks its certificates, in the header ${CHAIN_HEADER}`,
    );
  checkIssuers(chain, [device, reference, ...extraRoots]);
  return question;
}

/** Checks signatures only. A verdict checks the rest, on the certificates that come with the evidence. */
function checkIssuers(chain: readonly Certificate[], roots: readonly Uint8Array[]): void {
  const leadsToRoot = chain.every((certificate, i) => {
    const issuer = chain[i + 1];
    return issuer === undefined
      ? roots.some((root) => equalBytes(root, certificate.raw))
      : isSignedBy(certificate, publicKeyOf(issuer));
  });
  if (!leadsToRoot)
    throw new VerificationError('GPU_CHAIN_ROOT_UNKNOWN', 'the certificates of an OCSP answer lead to no trusted root');
}

/**
 * Reference measurements and OCSP answers from recorded HTTP answers, whichever host they are from.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID when the text is no recording
 */
export function recordedGpuAnswers(text: string): GpuAnswers {
  const recorded = new Map(parseRecording(text).map((answer) => [nameIn(answer.target), answer]));
  return {
    async lookUp(question) {
      const url = publishedUrl(question);
      const found = recorded.get(nameIn(url));
      if (found?.status !== 200) throw new CollateralError('COLLATERAL_UNAVAILABLE', `no recorded answer for ${url}`);
      return readPublished(question, found.body);
    },
  };
}

/** The end of a path is unique among all answers. */
function nameIn(target: string): string {
  return target.slice(target.lastIndexOf('/') + 1);
}
