import { sha256 } from '../../lib/crypto/sha256.js';
import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { parseCertificate } from '../../lib/x509/certificate.js';
import { parsePemChain } from '../../lib/x509/pem.js';
import { machineDifference } from '../evidence/same-machine.js';
import { evidenceInDer } from '../forms/certificate.js';
import type { Evidence } from '../forms/evidence.js';
import { evidenceIn } from '../forms/read-evidence.js';
import { siteIn } from '../forms/site.js';
import { unwrap } from '../forms/unwrap.js';
import { type Findings, firstRefusal, notAttestedConnection } from './check.js';
import { readExpected } from './expected-values.js';
import { judgeMachine } from './machine.js';
import type { Request } from './request.js';
import { withSite } from './site.js';
import type { Check, TlsKey } from './verdict.js';

/** The values of the check `connection`. */
type Found =
  | 'same-machine'
  | 'other-machine'
  | 'key-refused'
  | 'key-not-attested'
  | 'key-not-listed'
  | 'machine-unknown'
  | 'not-seen';
type Outcome = readonly [tier: Exclude<Check['tier'], 'contraindicated'>, found: Found, detail: string];

const MAX_CHAIN = 16;
const LISTED: Outcome = ['affirming', 'same-machine', 'the machine names its TLS key in this evidence'];
const NOT_LISTED: Outcome = [
  'warning',
  'key-not-listed',
  "the machine names other TLS keys than this server's: a proxy has passed on its evidence",
];
const NOT_ATTESTED: Outcome = [
  'none',
  'key-not-attested',
  'nothing attests its TLS key: evidence of another machine may have been passed on',
];

/** The connection that carried an answer. */
export interface Connection {
  /** The server's, DER or PEM. */
  readonly certificate?: Uint8Array | string | undefined;
  /** Set if this verifier made the request, and so would have seen a certificate. It says why there is none. */
  readonly withoutCertificate?: string;
  /** Asks the server again, since an answer with GPUs has no statement. Gives null if the server knows none. */
  readonly askForStatement?: () => Promise<SecondAnswer | null>;
}

export interface SecondAnswer {
  readonly challenge: Uint8Array;
  readonly body: Uint8Array;
  /** Of the connection that carried this answer, DER. */
  readonly certificate: Uint8Array;
}

/**
 * Adds whether the TLS connection ends in the machine that was judged. If not, the server may have passed on the evidence
 * of another one. That alone is no reason to refuse, since a gateway may stand between.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export async function withConnection(
  machine: Findings,
  { certificate: given, withoutCertificate: whyNone, askForStatement }: Connection,
  request: Request,
): Promise<Findings> {
  const isDemanded = request.expected.connection;
  const certificate = given === undefined ? null : derOf(given);
  const isAsked = isDemanded || certificate !== null || whyNone !== undefined;
  if (!isAsked || firstRefusal(machine.checks) !== null) return machine;
  const [tier, value, detail]: Outcome =
    certificate === null
      ? ['none', 'not-seen', whyNone ?? 'no certificate of a server was seen']
      : await outcomeOf(machine, certificate, request, isDemanded ? askForStatement : undefined);
  const refusal = isDemanded && tier !== 'affirming' ? notAttestedConnection(detail) : null;
  return {
    ...machine,
    checks: [...machine.checks, { name: 'connection', tier: refusal ? 'contraindicated' : tier, value, refusal }],
    details: { ...machine.details, connection: detail },
    ...(certificate !== null && tier === 'affirming' ? { tlsKey: keyOf(certificate) } : {}),
  };
}

async function outcomeOf(
  machine: Findings,
  certificate: Uint8Array,
  request: Request,
  askForStatement: Connection['askForStatement'],
): Promise<Outcome> {
  const { siteKeys = [] } = machine;
  if (isListed(certificate, siteKeys)) return LISTED;
  // A certificate that a TLS library reads but our parser does not counts as one without evidence.
  const evidence = orNull(VerifyInputError, () => evidenceInDer(certificate));
  const carried = evidence === null ? NOT_ATTESTED : compare(machine, await judgeServer(evidence, request));
  if (carried[0] === 'affirming') return carried;
  if (carried[0] === 'none' && siteKeys.length > 0) return NOT_LISTED;
  const second = (await askForStatement?.()) ?? null;
  return (second && (await bySecondAnswer(machine, certificate, second, request))) ?? carried;
}

/** @returns null if the answer names no key */
async function bySecondAnswer(
  machine: Findings,
  certificate: Uint8Array,
  second: SecondAnswer,
  request: Request,
): Promise<Outcome | null> {
  const content = unwrap(second.body);
  const site = content.form === 'json' ? siteIn(content.value) : null;
  if (site === null || site.keys.length === 0) return null;
  const server = withSite(await judgeServer(evidenceIn(content), request), second.challenge, site);
  const outcome = compare(machine, server);
  if (outcome[0] !== 'affirming') return outcome;
  return [certificate, second.certificate].every((one) => isListed(one, server.siteKeys ?? [])) ? outcome : NOT_LISTED;
}

function isListed(certificate: Uint8Array, keys: readonly Uint8Array[]): boolean {
  const spki = orNull(DstackError, () => parseCertificate(certificate).spki);
  return spki !== null && keys.some((key) => equalBytes(key, sha256(spki)));
}

function judgeServer(evidence: Evidence, request: Request): Promise<Findings> {
  return judgeMachine(evidence, { ...request, expected: readExpected({}) }, null);
}

/** @param server the findings on the evidence for the TLS key */
function compare(machine: Findings, server: Findings): Outcome {
  const refusal = firstRefusal(server.checks);
  if (refusal !== null)
    return ['warning', 'key-refused', `the evidence for its TLS key is refused: ${messageChain(refusal)}`];
  const [judged, proof] = [machine.confirmed?.verified, server.confirmed?.verified];
  if (judged === undefined) return ['none', 'machine-unknown', 'this evidence does not tell its machine'];
  const difference = proof && machineDifference(judged, proof, 'verdict');
  // GPUs under another root say nothing about the key, but a key under another root must not pass for a real machine's.
  if (proof === undefined || difference?.isFirmware === false || (server.simulated && !machine.simulated))
    return ['warning', 'other-machine', 'its TLS key is that of another machine, which passed on this evidence'];
  // An update of the firmware does not take back a key that leaked before it.
  if (difference !== null) {
    const rating = [proof.tcbStatus || 'not checked', ...proof.advisoryIds].join(', ');
    return ['warning', 'key-refused', `its TLS key was attested under firmware that is ${rating}`];
  }
  return ['affirming', 'same-machine', 'the same machine attests its TLS key'];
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
