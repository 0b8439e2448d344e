import { sha256 } from '../../lib/crypto/sha256.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, orNull } from '../../lib/errors/base.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { parsePemChain } from '../../lib/x509/pem.js';
import { type Findings, firstRefusal, notAttestedConnection } from './check.js';
import type { Request } from './request.js';
import { judgeServerKey, type KeySources, type Outcome } from './server-key.js';
import type { TlsKey } from './verdict.js';

const MAX_CHAIN = 16;

/** The connection that carried an answer. */
export interface Connection extends KeySources {
  /** The server's, DER or PEM. */
  readonly certificate?: Uint8Array | string | undefined;
  /** Set if this verifier made the request, and so would have seen a certificate. It says why there is none. */
  readonly withoutCertificate?: string;
}

/**
 * Adds whether the TLS connection ends in the machine that was judged. If not, the server may have passed on the evidence
 * of another one. That alone is no reason to refuse, since a gateway may stand between.
 * @throws VerifyInputError INPUT_UNREADABLE; errors of the further requests
 */
export async function withConnection(
  machine: Findings,
  { certificate: given, withoutCertificate: whyNone, ...sources }: Connection,
  request: Request,
): Promise<Findings> {
  const isDemanded = request.expected.connection;
  const certificate = given === undefined ? null : derOf(given);
  const isAsked = isDemanded || certificate !== null || whyNone !== undefined;
  if (!isAsked || firstRefusal(machine.checks) !== null) return machine;
  const [tier, value, detail]: Outcome =
    certificate === null
      ? ['none', 'not-seen', unseen(machine, whyNone)]
      : await judgeServerKey(machine, certificate, request, sources);
  const isOfIngress = value === 'key-of-ingress';
  const isTrusted = tier === 'affirming' || (isOfIngress && request.accepted?.includes('ingress') === true);
  const reason = isOfIngress ? `${detail}, so only a strict verdict that accepts "ingress" relies on it` : detail;
  const refusal = tier === 'contraindicated' || (isDemanded && !isTrusted) ? notAttestedConnection(reason) : null;
  return {
    ...machine,
    checks: [...machine.checks, { name: 'connection', tier: refusal ? 'contraindicated' : tier, value, refusal }],
    details: { ...machine.details, connection: detail },
    ...(certificate !== null && isTrusted ? { tlsKey: keyOf(certificate) } : {}),
  };
}

function unseen({ siteKeys = [] }: Findings, why = 'no certificate of a server was seen'): string {
  return siteKeys.length === 0 ? why : `${why}. The keys that the machine names were not compared`;
}

/** Of a chain, the first certificate is the server's. */
function derOf(given: Uint8Array | string): Uint8Array {
  if (typeof given !== 'string' && given[0] === 0x30) return given;
  const pem = typeof given === 'string' ? given : new TextDecoder().decode(given);
  const chain = orNull(DstackError, () => parsePemChain(pem, MAX_CHAIN));
  if (chain !== null) return chain[0];
  throw new VerifyInputError('INPUT_UNREADABLE', "the server's certificate is neither DER nor PEM");
}

function keyOf(certificate: Uint8Array): TlsKey {
  const { spki } = parseCertificate(certificate);
  return { spki: hex(spki), pin: `sha256//${Buffer.from(sha256(spki)).toString('base64')}` };
}
