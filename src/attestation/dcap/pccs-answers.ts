import { hex, parseHex } from '../../lib/encoding/hex.ts';
import { JsonFields } from '../../lib/encoding/json-fields.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { revocationListUrl } from '../../lib/x509/aia-urls.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import type { CollateralRequest, QuoteCollateral } from '../collateral.ts';
import type { RecordedAnswer } from '../recording.ts';
import { jsonMemberText } from '../../lib/encoding/json-member.ts';

/** An HTTP answer. Header names in any case, values as received (issuer chains are percent-encoded PEM). */
export type PccsAnswer = Pick<RecordedAnswer, 'status' | 'headers' | 'body'>;

/** Path and query of each GET that collateral is assembled from (notes/attestation.md section 6.6). */
export interface PccsTargets {
  readonly pckCrl: string;
  readonly tcbInfo: string;
  readonly qeIdentity: string;
  readonly rootCaCrl: string;
}

export type PccsAnswers = Readonly<Record<keyof PccsTargets, PccsAnswer>>;

/** Bytes of one answer. */
export const MAX_BODY_LENGTH = 8 << 20;
const MAX_CHAIN = 8;

/** Paths to request, relative to `pccsBase`. */
export function pccsTargets({ tee, fmspc, ca, update }: CollateralRequest): PccsTargets {
  return {
    pckCrl: `/sgx/certification/v4/pckcrl?ca=${ca}&encoding=der`,
    tcbInfo: `/${tee}/certification/v4/tcb?fmspc=${hex(fmspc).toUpperCase()}${update === undefined ? '' : `&update=${update}`}`,
    qeIdentity: `/${tee}/certification/v4/qe/identity?update=${update ?? 'standard'}`,
    rootCaCrl: '/sgx/certification/v4/rootcacrl',
  };
}

/** A configured PCCS URL without its pin, and without the trailing slash or API path that people often append. */
export function pccsBase(url: string): string {
  return url
    .replace(/#.*/s, '')
    .replace(/\/+$/, '')
    .replace(/\/(?:sgx|tdx)\/certification\/v4$/, '')
    .replace(/\/+$/, '');
}

/**
 * Assembles collateral from the answers. Nothing is verified here, and the PCK chain is taken from the quote.
 * @param answers `rootCaCrl` may be a PCCS's (hex text) or a distribution point's (DER): trap T17
 * @throws CollateralError COLLATERAL_UNAVAILABLE for a status other than 2xx, COLLATERAL_ANSWER_INVALID for an
 *   unexpected body or header
 */
export function assembleCollateral(answers: PccsAnswers): QuoteCollateral {
  const tcbInfo = signedDocument('TCB info', answers.tcbInfo, 'tcbInfo');
  return {
    ...assembleCommonParts(answers),
    tcbInfoIssuerChain: chainHeader('TCB info', answers.tcbInfo, [
      'sgx-tcb-info-issuer-chain',
      'tcb-info-issuer-chain',
    ]),
    tcbInfo: tcbInfo.text,
    tcbInfoSignature: tcbInfo.signature,
    pckCertificateChain: null,
  };
}

/** The parts of collateral that do not depend on the kind of platform. */
export type CommonParts = Omit<QuoteCollateral, `tcbInfo${string}` | 'pckCertificateChain'>;

/** @throws as `assembleCollateral` */
export function assembleCommonParts(answers: Omit<PccsAnswers, 'tcbInfo'>): CommonParts {
  const qeIdentity = signedDocument('QE identity', answers.qeIdentity, 'enclaveIdentity');
  return {
    pckCrlIssuerChain: chainHeader('PCK CRL', answers.pckCrl, ['sgx-pck-crl-issuer-chain']),
    rootCaCrl: derOrHexText('root CRL', bodyOf('root CRL', answers.rootCaCrl)),
    pckCrl: bodyOf('PCK CRL', answers.pckCrl),
    qeIdentityIssuerChain: chainHeader('QE identity', answers.qeIdentity, ['sgx-enclave-identity-issuer-chain']),
    qeIdentity: qeIdentity.text,
    qeIdentitySignature: qeIdentity.signature,
  };
}

/**
 * URL of the root CRL, for services that do not serve it: the first URL among the CRL distribution points of the last
 * certificate in the QE identity's issuer chain. That certificate is unverified, so the URL is only as trustworthy as
 * the service that sent it.
 * @returns an http or https URL, or null when there is none
 * @throws CollateralError COLLATERAL_ANSWER_INVALID
 */
export function rootCrlLocation(qeIdentity: PccsAnswer): string | null {
  const pem = chainHeader('QE identity', qeIdentity, ['sgx-enclave-identity-issuer-chain']);
  try {
    const last = parsePemChain(pem, MAX_CHAIN).map(parseCertificate).at(-1);
    return last === undefined ? null : revocationListUrl(last);
  } catch (cause) {
    throw new CollateralError('COLLATERAL_ANSWER_INVALID', 'QE identity: the issuer chain is malformed', { cause });
  }
}

/** True for a status of 200 to 299. */
export function isSuccess({ status }: PccsAnswer): boolean {
  return status >= 200 && status < 300;
}

function bodyOf(what: string, answer: PccsAnswer): Uint8Array {
  if (!isSuccess(answer))
    throw new CollateralError('COLLATERAL_UNAVAILABLE', `${what}: the collateral service answered ${answer.status}`);
  if (answer.body.length > MAX_BODY_LENGTH)
    throw invalid(`${what}: ${answer.body.length} bytes, at most ${MAX_BODY_LENGTH}`);
  return answer.body;
}

/** @param names in lower case; the first that the answer has counts */
export function chainHeader(what: string, answer: PccsAnswer, names: readonly string[]): string {
  const headers = new Map(Object.entries(answer.headers).map(([name, value]) => [name.toLowerCase(), value]));
  const value = names.map((name) => headers.get(name)).find((found) => found !== undefined);
  if (value === undefined) throw invalid(`${what}: the answer has no header ${names.join(' or ')}`);
  try {
    return decodeURIComponent(value);
  } catch (cause) {
    throw invalid(`${what}: the issuer chain header is not percent-encoded text`, { cause });
  }
}

function signedDocument(
  what: string,
  answer: PccsAnswer,
  member: string,
): { readonly text: string; readonly signature: Uint8Array } {
  const body = Buffer.from(bodyOf(what, answer)).toString('utf8');
  const signature = JsonFields.parse(body, what, null, invalid).hex('signature', 64);
  const text = jsonMemberText(body, member);
  if (text === null) throw invalid(`${what}: the answer has no member ${member}`);
  return { text, signature };
}

/** DER starts with the byte 0x30, its hex text with the two characters "30", which are the bytes 0x33 0x30. */
function derOrHexText(what: string, body: Uint8Array): Uint8Array {
  if (body[0] === 0x30 && body[1] !== undefined && body[1] >= 0x80) return body;
  const der = parseHex(Buffer.from(body).toString('latin1'));
  if (der === null || der.length === 0) throw invalid(`${what}: neither DER nor hex text`);
  return der;
}

function invalid(detail: string, options?: { readonly cause?: unknown }): CollateralError {
  return new CollateralError('COLLATERAL_ANSWER_INVALID', detail, options);
}
