import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { ANY_TCB } from '../appraisal/policy.ts';
import { type Findings, firstRefusal, isSevSnp, notAttestedConnection } from './check.ts';
import type { Request } from './request.ts';
import { judgeServerKey, type KeySources, type Outcome } from './server-key.ts';
import type { TlsKey } from './verdict.ts';

const MAX_CHAIN = 16;

/** The connection that carried an answer. */
export interface Connection extends KeySources {
  /** The server's, DER or PEM. */
  readonly certificate?: Uint8Array | string | undefined;
  /** The reason why there is no certificate. By default the evidence counts as saved. A local socket needs no check. */
  readonly withoutCertificate?: WithoutCertificate | 'socket';
}

type WithoutCertificate = keyof typeof UNSEEN;

const UNSEEN = {
  saved: ['not-seen', 'saved evidence does not show who sent it: it may have been passed on'],
  fetch: [
    'not-seen',
    "this client does not see the server's TLS key: evidence of another machine may have been passed on",
  ],
  'loopback HTTP': ['not-seen', 'plain HTTP on this computer has no TLS key'],
  // Unlike the others, this is no limit of the verifier. It is known that nothing protects this connection.
  HTTP: ['plain-http', 'plain HTTP: anybody on the way may have answered'],
} as const;

/**
 * Adds whether the TLS connection ends in the machine that was judged. If not, the server may have passed on the evidence
 * of another one.
 * @throws VerifyInputError INPUT_UNREADABLE; errors of the further requests
 */
export async function withConnection(
  machine: Findings,
  { certificate: given, withoutCertificate = 'saved', ...sources }: Connection,
  request: Request,
): Promise<Findings> {
  if (withoutCertificate === 'socket') return machine;
  const { accepted, expected, policy } = request;
  const certificate = given === undefined ? null : derOf(given);
  const isRefused = firstRefusal(machine.checks) !== null;
  if (isRefused && !hasOnlyWaivableFirmware(machine, request)) return machine;
  // The verifier may accept that firmware next, and should learn now whether the connection would then pass.
  const ofKey = isRefused ? { ...request, policy: { ...policy, ...ANY_TCB } } : request;
  const needsKey = expected.connection || !accepted.includes('forwarded');
  const [tier, value, detail] =
    certificate === null
      ? unseen(machine, withoutCertificate)
      : await judgeServerKey(machine, certificate, ofKey, { ...sources, needsKey });
  const isOfIngress = value === 'key-of-ingress';
  const isTrusted = tier === 'affirming' || (isOfIngress && accepted.includes('ingress'));
  const isFailed = tier === 'contraindicated' || (expected.connection && !isTrusted && !isOfIngress);
  const refusal = isFailed ? notAttestedConnection(detail) : null;
  return {
    ...machine,
    checks: [...machine.checks, { name: 'connection', tier: refusal ? 'contraindicated' : tier, value, refusal }],
    details: { ...machine.details, connection: detail },
    ...(certificate !== null && isTrusted ? { tlsKey: keyOf(certificate) } : {}),
  };
}

function hasOnlyWaivableFirmware({ checks }: Findings, { sevSnp }: Request): boolean {
  if (isSevSnp(checks) && sevSnp.requirements !== null) return false;
  const refused = checks.filter(({ refusal }) => refusal !== null);
  return refused.every(({ name }) => name === 'tcb-status' || name === 'advisories');
}

function unseen({ siteKeys = [] }: Findings, why: WithoutCertificate): Outcome {
  const [value, detail] = UNSEEN[why];
  return [
    'none',
    value,
    siteKeys.length === 0 ? detail : `${detail}. The keys that the machine names were not compared`,
  ];
}

/** Of a chain, the first certificate is the server's. */
function derOf(given: Uint8Array | string): Uint8Array {
  if (typeof given !== 'string' && given[0] === 0x30) return given;
  const unreadable = (reason: string): Error =>
    new VerifyInputError('INPUT_UNREADABLE', `the server's certificate ${reason}`);
  const pem = typeof given === 'string' ? given : readOrThrow(() => decodeText(given), unreadable);
  const chain = orNull(DstackError, () => parsePemChain(pem, MAX_CHAIN));
  if (chain !== null) return chain[0];
  throw unreadable('is neither DER nor PEM');
}

function keyOf(certificate: Uint8Array): TlsKey {
  const { spki } = parseCertificate(certificate);
  return { spki: hex(spki), pin: `sha256//${Buffer.from(sha256(spki)).toString('base64')}` };
}
