// Checks a server's TLS key against a site statement, the evidence in its certificate, or the files of dstack-ingress.
import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { DstackError, messageChain, orNull } from '../../lib/errors/base.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { machineDifference } from '../evidence/same-machine.ts';
import { evidenceInDer } from '../forms/certificate.ts';
import type { Evidence } from '../forms/evidence.ts';
import { evidenceIn, readEvidence } from '../forms/read-evidence.ts';
import { siteIn } from '../forms/site.ts';
import { unwrap } from '../forms/unwrap.ts';
import { encodeAttestation } from '../wire/decode.ts';
import { type Findings, firstRefusal } from './check.ts';
import { readExpected } from './expected-values.ts';
import type { Ingress } from './ingress.ts';
import { judgeMachine } from './machine.ts';
import type { Request } from './request.ts';
import { withSite } from './site.ts';
import type { Check } from './verdict.ts';

/** The values of the check `connection`. */
type Found =
  | 'same-machine'
  | 'other-machine'
  | 'key-refused'
  | 'key-not-attested'
  | 'key-not-listed'
  | 'key-of-ingress'
  | 'machine-unknown'
  | 'plain-http'
  | 'not-seen';
export type Outcome = readonly [tier: Check['tier'], found: Found, detail: string];

/** Where more may be found than in the answer and the certificate. */
export interface KeySources {
  /** Set if the answer is its evidence. */
  readonly ingress?: Ingress;
  /** Asks the server again, since an answer with GPUs has no statement. Gives null if the server knows none. */
  readonly askForStatement?: () => Promise<SecondAnswer | null>;
  readonly askForIngress?: () => Promise<Ingress | null>;
}

export interface SecondAnswer {
  readonly challenge: Uint8Array;
  readonly body: Uint8Array;
  /** Of the connection that carried this answer, DER. */
  readonly certificate: Uint8Array;
}

const LISTED: Outcome = ['affirming', 'same-machine', 'the machine names its TLS key in this evidence'];
const NOT_LISTED: Outcome = [
  'warning',
  'key-not-listed',
  "the machine names other TLS keys than this server's: a proxy may have passed on its evidence",
];
const NOT_ATTESTED: Outcome = [
  'none',
  'key-not-attested',
  'nothing attests its TLS key: evidence of another machine may have been passed on',
];
const OF_INGRESS: Outcome = [
  'warning',
  'key-of-ingress',
  'the machine has attested a list with its TLS key, as dstack-ingress does; whoever can have 32 bytes attested there can forge that',
];
/** Evidence without a challenge then says nothing at all about this server. */
const NOT_OF_INGRESS: Outcome = [
  'contraindicated',
  'key-not-listed',
  "no certificate of the published evidence has this server's TLS key: it may be a proxy, or in the midst of a renewal",
];

/** Makes further requests only if `needsKey` is set. @param certificate the server's, DER */
export async function judgeServerKey(
  machine: Findings,
  certificate: Uint8Array,
  request: Request,
  { ingress, askForStatement, askForIngress, needsKey }: KeySources & { readonly needsKey: boolean },
): Promise<Outcome> {
  if (ingress !== undefined) return byIngress(ingress, certificate);
  const { siteKeys = [] } = machine;
  if (isListed(certificate, siteKeys)) return LISTED;
  // A certificate that a TLS library reads but our parser does not counts as one without evidence.
  const evidence = orNull(VerifyInputError, () => evidenceInDer(certificate));
  const carried = evidence === null ? NOT_ATTESTED : compare(machine, await judgeAlone(evidence, request));
  if (carried[0] === 'none' && siteKeys.length > 0) return NOT_LISTED;
  if (carried[0] === 'affirming' || !needsKey) return carried;
  const second = (await askForStatement?.()) ?? null;
  const stated = second && (await bySecondAnswer(machine, certificate, second, request));
  if (stated !== null || carried !== NOT_ATTESTED) return stated ?? carried;
  const published = (await askForIngress?.()) ?? null;
  return published === null ? carried : byIngressOf(machine, certificate, published, request);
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
  const server = withSite(await judgeAlone(evidenceIn(content), request), second.challenge, site);
  const outcome = compare(machine, server);
  if (outcome[0] !== 'affirming') return outcome;
  return [certificate, second.certificate].every((one) => isListed(one, server.siteKeys ?? [])) ? outcome : NOT_LISTED;
}

/** The published evidence must be of the machine that has answered the challenge. */
async function byIngressOf(
  machine: Findings,
  certificate: Uint8Array,
  ingress: Ingress,
  request: Request,
): Promise<Outcome> {
  const evidence = orNull(VerifyInputError, () => readEvidence(ingress.evidence.body));
  if (evidence === null)
    return ['warning', 'key-refused', `${ingress.folder}${ingress.evidenceName} has no evidence in it`];
  const server = await judgeAlone({ ...evidence, binding: ingress.binding }, request);
  const outcome = compare(evidence.kind === 'quote' ? await withoutVtpm(machine, request) : machine, server);
  return outcome[0] === 'affirming' ? byIngress(ingress, certificate) : outcome;
}

/** On GCP, `GetQuote` leaves the vTPM's quote out. What Intel has signed can still be compared. */
async function withoutVtpm(machine: Findings, request: Request): Promise<Findings> {
  const attestation = machine.confirmed?.attestation;
  if (attestation?.platform.kind !== 'gcp-tdx') return machine;
  const { quote, eventLog } = attestation.platform;
  const bytes = encodeAttestation({ ...attestation, platform: { kind: 'tdx', quote, eventLog } });
  return judgeAlone({ kind: 'attestation', bytes, log: null, binding: null }, request);
}

async function byIngress(ingress: Ingress, certificate: Uint8Array): Promise<Outcome> {
  const spki = spkiOf(certificate);
  return spki !== null && (await ingress.hasKey(spki)) ? OF_INGRESS : NOT_OF_INGRESS;
}

function isListed(certificate: Uint8Array, keys: readonly Uint8Array[]): boolean {
  const spki = keys.length === 0 ? null : spkiOf(certificate);
  return spki !== null && keys.some((key) => equalBytes(key, sha256(spki)));
}

const spkiOf = (der: Uint8Array): Uint8Array | null => orNull(DstackError, () => parseCertificate(der).spki);

function judgeAlone(evidence: Evidence, request: Request): Promise<Findings> {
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
