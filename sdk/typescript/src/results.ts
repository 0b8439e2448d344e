// An answer counts only if it holds what was asked for (spec/sdk-responses.md). No signature is verified here.
import type { Answer } from './answer.ts';
import { DstackError } from './dstack-error.ts';
import { TlsKey, Token } from './keys.ts';
import type { QuoteResponse, SignResponse, VersionResponse } from './messages.ts';
import type { GpuEvidence } from './messages-v1.ts';
import { replayRtmrs } from './event-log.ts';
import { warnOnce } from './options.ts';

const FRESH_GPU_FORMAT = 'nvidia-nvattest-collect-evidence-json-v1';
const OTHER_DATA = "the evidence does not hold the report data that were sent, so it may be a simulator's recording";

export function readPublicKey(answer: Answer, algorithm: string): Uint8Array<ArrayBuffer> {
  return answer.bytes('public_key', algorithm === 'ed25519' ? 32 : 33);
}

export function readSignature(answer: Answer, algorithm: string): SignResponse {
  const [signature, chain] = [answer.bytes('signature', 64), answer.byteStrings('signature_chain')];
  return { signature, signature_chain: chain, public_key: readPublicKey(answer, algorithm) };
}

export function readTlsKey(answer: Answer): TlsKey {
  const [key, chain] = [answer.text('key'), answer.texts('certificate_chain')];
  if (!isPem(key, 'PRIVATE KEY')) answer.invalid('key', 'a private key in PEM');
  if (chain.length === 0 || !chain.every((each) => isPem(each, 'CERTIFICATE')))
    answer.invalid('certificate_chain', 'a list of certificates in PEM');
  return new TlsKey(key, chain, answer.text('kms_server_ca', ''));
}

function isPem(text: string, label: string): boolean {
  const [, begin, body, end] = text.split('-----');
  return begin === `BEGIN ${label}` && Boolean(body?.trim()) && end === `END ${label}`;
}

export function readToken(answer: Answer): Token {
  const token = answer.text('token');
  if (!/^[^.]+\.[^.]+\.[^.]+$/.test(token)) answer.invalid('token', 'a signed JWT');
  return new Token(token, answer.filled('spiffe_id'), answer.time('expires_at'));
}

/** A simulator with `patch_report_data = false` is meant to give evidence over other data, so that only warns. */
export function readEvidence(answer: Answer, name: string, reportData: string): string {
  const evidence = answer.filled(name);
  if (!holds(answer.bytes(name), reportData)) warnOnce(OTHER_DATA, 'DSTACK_OTHER_REPORT_DATA');
  return evidence;
}

/** @param reportData in hex */
export function holds(evidence: Uint8Array, reportData: string): boolean {
  const bytes = Buffer.from(padded(reportData), 'hex');
  // MessagePack has the bytes as a list of numbers.
  const listed = Buffer.from([...bytes].flatMap((byte) => (byte < 0x80 ? [byte] : [0xcc, byte])));
  return [bytes, listed].some((form) => Buffer.from(evidence).includes(form));
}

const padded = (reportData: string): string => reportData.padEnd(128, '0');

export function readQuote(answer: Answer, reportData: string): QuoteResponse {
  if (answer.text('quote') === '')
    throw new DstackError('UNSUPPORTED_PLATFORM', 'this machine has no Intel TDX, and so no quote: use attest');
  const told = answer.text('report_data', '');
  if (told !== '' && told.toLowerCase() !== padded(reportData))
    answer.invalid('report_data', 'the data that were sent');
  return {
    quote: readEvidence(answer, 'quote', reportData),
    event_log: answer.text('event_log'),
    report_data: told,
    vm_config: answer.text('vm_config', ''),
    replayRtmrs: () => replayRtmrs(answer),
  };
}

/** @param nonce in hex, for fresh evidence */
export function readGpuEvidence(bundle: Answer, nonce = ''): GpuEvidence {
  const [format, evidence] = [bundle.filled('format'), bundle.bytes('evidence')];
  bundle.filled('evidence');
  // Another format may have the nonce in any encoding.
  if (format === FRESH_GPU_FORMAT && !Buffer.from(evidence).toString('latin1').toLowerCase().includes(nonce))
    bundle.invalid('evidence', 'over the nonce that was sent');
  return { vendor: bundle.filled('vendor'), format, evidence };
}

export function readVersion(answer: Answer): VersionResponse {
  return { version: answer.filled('version'), rev: answer.text('rev') };
}
