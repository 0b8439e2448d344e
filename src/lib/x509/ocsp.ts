import { equalBytes } from '../encoding/bytes.ts';
import {
  bitStringBytes,
  children,
  DerError,
  type DerNode,
  expectTag,
  oidText,
  readDer,
  TAG,
  unixTime,
} from '../encoding/der.ts';
import { VerificationError } from '../errors/verification-error.ts';
import { type Certificate, parseCertificate } from './certificate.ts';
import { certificateId, type StatusRequest } from './ocsp-request.ts';
import { PKIX_OID } from './oids.ts';
import { publicKeyOf, verifyPath } from './path.ts';
import { pathConstraintsOf } from './path-constraints.ts';
import { verifySignature } from './signature.ts';
import { assertWithin, type TimeWindow } from './time-window.ts';

/** Longest response; real ones have about 1 KiB. */
export const MAX_OCSP_LENGTH = 16 * 1024;

/** Seconds that the clock of the service may be ahead of ours. */
const MAX_AHEAD = 300;
/** Seconds for which a response without `nextUpdate` is used. */
const DEFAULT_LIFETIME = 3600;
/** CRLReason certificateHold. */
const ON_HOLD = 6;

/** The certificate status in a response. */
export interface CertificateStatus {
  /** `on-hold` is revoked, but perhaps not for ever (RFC 5280 section 5.3.1). */
  readonly state: 'good' | 'on-hold' | 'revoked' | 'unknown';
  /** Unix seconds. */
  readonly issuedAt: number;
  /** Times during which the response and its signer are valid. */
  readonly windows: readonly TimeWindow[];
}

/** A decoded response, nothing about it verified. */
export interface OcspResponse {
  /** What is signed. */
  readonly data: Uint8Array;
  readonly algorithm: string;
  readonly signature: Uint8Array;
  readonly signer: Certificate | null;
  readonly certificateId: Uint8Array;
  readonly status: DerNode;
  readonly window: TimeWindow;
}

/**
 * Verifies a response of an OCSP service about one certificate (RFC 6960): it is about that certificate, in force, and
 * signed by its issuer or by somebody whom the issuer appointed.
 * @param now unix seconds
 * @throws VerificationError of the OCSP codes, and those of `verifyPath` for the signer's certificate
 */
export function verifyCertificateStatus(response: Uint8Array, request: StatusRequest, now: number): CertificateStatus {
  const parsed = parseOcspResponse(response);
  if (!equalBytes(parsed.certificateId, certificateId(request)))
    throw new VerificationError('OCSP_NOT_FOR_CERTIFICATE', 'the OCSP answer is about another certificate');
  const windows = [...checkSigner(parsed, request.issuer, now), parsed.window];
  assertWithin(parsed.window, now);
  return { state: stateOf(parsed.status), issuedAt: parsed.window.from, windows };
}

/** @returns validity of the signer's own certificate, if it has one */
function checkSigner(
  { data, algorithm, signature, signer }: OcspResponse,
  issuer: Certificate,
  now: number,
): readonly TimeWindow[] {
  let windows: readonly TimeWindow[] = [];
  if (signer !== null) {
    // An appointed signer must say so: `verifyPath` also accepts certificates without any extended key usage.
    if (pathConstraintsOf(signer).extendedKeyUsage?.includes(PKIX_OID.ocspSigning) !== true)
      throw new VerificationError(
        'OCSP_SIGNER_NOT_ALLOWED',
        'the signer of the OCSP answer was not appointed to sign it',
      );
    ({ windows } = verifyPath({
      leaf: signer,
      intermediates: [],
      anchor: issuer,
      now,
      extendedKeyUsage: PKIX_OID.ocspSigning,
      revocation: null,
    }));
  }
  if (!verifySignature(publicKeyOf(signer ?? issuer), algorithm, data, signature))
    throw new VerificationError('OCSP_SIGNATURE_INVALID', 'the OCSP answer is not signed by its signer');
  return windows;
}

function stateOf(status: DerNode): CertificateStatus['state'] {
  if (status.tag === 0x80) return 'good';
  if (status.tag !== 0xa1) return 'unknown';
  const reason = decoding(() => {
    const [, wrapped] = children(status, 2);
    return wrapped === undefined ? null : readDer(wrapped.value, TAG.enumerated).value[0];
  });
  return reason === ON_HOLD ? 'on-hold' : 'revoked';
}

/**
 * Decodes an OCSPResponse (DER) with one BasicOCSPResponse about one certificate; verifies nothing.
 * @throws VerificationError OCSP_MALFORMED, and those of `parseCertificate`
 */
export function parseOcspResponse(bytes: Uint8Array): OcspResponse {
  if (bytes.length > MAX_OCSP_LENGTH) throw malformed(`${bytes.length} bytes, at most ${MAX_OCSP_LENGTH}`);
  return decoding(() => {
    const [outcome, wrapper] = children(readDer(bytes, TAG.sequence), 2);
    const code = expectTag(outcome, TAG.enumerated).value;
    if (code.length !== 1 || code[0] !== 0) throw malformed(`the service refused to answer, with status ${code[0]}`);
    const [type, response] = exactly(readDer(expectTag(wrapper, 0xa0).value, TAG.sequence), 2);
    if (oidText(type) !== PKIX_OID.ocspBasicResponse) throw malformed('not a basic response');
    return basicResponse(readDer(expectTag(response, TAG.octetString).value, TAG.sequence));
  });
}

function basicResponse(response: DerNode): OcspResponse {
  const [data, algorithm, signature, certificates] = children(response, 4);
  const [oid] = exactly(expectTag(algorithm, TAG.sequence), 1);
  const [certificate] =
    certificates === undefined ? [] : exactly(readDer(expectTag(certificates, 0xa0).value, TAG.sequence), 1);
  return {
    data: expectTag(data, TAG.sequence).raw,
    algorithm: oidText(oid),
    signature: bitStringBytes(signature),
    signer: certificate === undefined ? null : parseCertificate(certificate.raw),
    ...singleResponse(expectTag(data, TAG.sequence)),
  };
}

/** ResponseData: version [0] (if not 1), responder, time, responses, extensions [1] (if any). */
function singleResponse(data: DerNode): Pick<OcspResponse, 'certificateId' | 'status' | 'window'> {
  const responses = children(data, 5).find(({ tag }) => tag === TAG.sequence);
  const [response] = exactly(expectTag(responses, TAG.sequence), 1);
  const [id, status, thisUpdate, nextUpdate] = children(expectTag(response, TAG.sequence), 5);
  const from = unixTime(expectTag(thisUpdate, TAG.generalizedTime));
  return {
    certificateId: expectTag(id, TAG.sequence).raw,
    status: expectTag(status, status?.tag ?? 0x80),
    window: {
      from: from - MAX_AHEAD,
      until:
        nextUpdate?.tag === 0xa0 ? unixTime(readDer(nextUpdate.value, TAG.generalizedTime)) : from + DEFAULT_LIFETIME,
      early: 'OCSP_NOT_YET_VALID',
      late: 'OCSP_EXPIRED',
      subject: 'OCSP answer',
    },
  };
}

function exactly(node: DerNode, count: number): DerNode[] {
  const found = children(node, count);
  if (found.length < count) throw new DerError(`${found.length} elements instead of ${count}`);
  return found;
}

function decoding<T>(decode: () => T): T {
  try {
    return decode();
  } catch (cause) {
    if (cause instanceof DerError) throw malformed('not of the form of RFC 6960', cause);
    throw cause;
  }
}

function malformed(detail: string, cause?: unknown): VerificationError {
  return new VerificationError('OCSP_MALFORMED', `the OCSP answer is unusable: ${detail}`, { cause });
}
