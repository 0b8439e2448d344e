// FetchX509SVID of the SPIFFE Workload API. The agent serves it in the Connect protocol too, which needs only HTTP/1.1 and JSON.
import { type ClientRequest, type IncomingMessage, request as httpRequest, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { fileURLToPath } from 'node:url';
import {
  type AgentAddress,
  agentAddress,
  explainFailure,
  isAwaited,
  missingInVolume,
  VOLUME_FIRST,
} from './agent-address.ts';
import { DstackError } from './dstack-error.ts';
import { warnOnce } from './options.ts';
import { malformed, readSvid, type Svid } from './svid.ts';

const PATH = '/SpiffeWorkloadAPI/FetchX509SVID';
const MEDIA_TYPE = 'application/connect+json';
/** Each message comes after one byte of flags and four of length. */
const PREFIX = 5;
const FLAGS = { message: 0, end: 2 } as const;
const EMPTY_REQUEST = Buffer.from('\0\0\0\0\x02{}', 'latin1');
/** Bytes. An SVID with one CA takes about 2000. */
const MAX_MESSAGE = 256 * 1024;

/** The agent's code for each status of its streams. */
const CODES = new Map([
  ['permission_denied', 'MEASUREMENT_NOT_FOUND'],
  ['unauthenticated', 'UNAUTHORIZED'],
  ['unavailable', 'NOT_READY'],
  ['failed_precondition', 'UNSUPPORTED_PLATFORM'],
  ['resource_exhausted', 'RESOURCE_EXHAUSTED'],
  ['deadline_exceeded', 'DEADLINE_EXCEEDED'],
  ['internal', 'INTERNAL_ERROR'],
]);

/**
 * The given endpoint, else that of SPIFFE_ENDPOINT_SOCKET, else undefined for the default of every client.
 * @throws TypeError
 */
export function workloadEndpoint(given: string | undefined): string | undefined {
  const { SPIFFE_ENDPOINT_SOCKET: standard, DSTACK_SIMULATOR_ENDPOINT: simulator } = process.env;
  if (given || !standard) return given;
  const endpoint = readSpiffeEndpoint(standard);
  if (simulator && simulator.replace(/^unix:(?:\/\/)?/, '') !== endpoint) {
    warnOnce(
      'mutualTls takes its identity from SPIFFE_ENDPOINT_SOCKET, and ignores DSTACK_SIMULATOR_ENDPOINT, which names ' +
        'another socket. Set both to the socket of this application, or pass the option endpoint',
    );
  }
  return endpoint;
}

function readSpiffeEndpoint(uri: string): string {
  if (/^tcp:\/\/[^/]+$/.test(uri)) return uri.replace('tcp', 'http');
  try {
    if (uri.startsWith('unix:/')) return fileURLToPath(uri.replace('unix', 'file'));
  } catch {
    // It has a host or a malformed escape.
  }
  throw new TypeError('SPIFFE_ENDPOINT_SOCKET is no address of a socket: write it as unix:///var/run/dstack.sock');
}

/**
 * The present SVID, and then each change. It ends only by throwing a DstackError, and keeps no process alive.
 * @param endpoint as for `DstackClient`
 * @param headers further ones
 */
export async function* fetchSvids(
  endpoint: string | undefined,
  signal: AbortSignal,
  headers: Readonly<Record<string, string>> = {},
): AsyncGenerator<Svid> {
  // In this order, a socket that appears in between is no reason to give up.
  const awaited = missingInVolume(endpoint);
  const address = agentAddress(endpoint, VOLUME_FIRST);
  const request = open(address, {
    method: 'POST',
    agent: false,
    headers: { 'content-type': MEDIA_TYPE, 'connect-protocol-version': '1', 'workload.spiffe.io': 'true', ...headers },
    signal,
  });
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on('error', reject).once('response', resolve);
      request.once('close', () => reject(new Error('the connection ended')));
      request.once('socket', (socket) => socket.unref());
      request.end(EMPTY_REQUEST);
    });
    checkIsStream(response, awaited);
    yield* readStream(response);
  } catch (cause) {
    if (cause instanceof DstackError) throw cause;
    throw unreachable(address, cause);
  } finally {
    request.destroy();
  }
}

/** The agent has yet to listen in its volume. */
export class AgentAwaited extends DstackError {}

function unreachable(address: AgentAddress, cause: unknown): DstackError {
  const { code } = Object(cause);
  const Failure = isAwaited(address, code) ? AgentAwaited : DstackError;
  return new Failure('UNREACHABLE', explainFailure(address, code), { cause });
}

function open(address: AgentAddress, options: RequestOptions): ClientRequest {
  if ('socketPath' in address) return httpRequest({ ...options, socketPath: address.socketPath, path: PATH });
  const url = new URL(address.url.pathname.replace(/\/+$/, '') + PATH, address.url);
  // Whoever answers chooses the CAs, so NODE_TLS_REJECT_UNAUTHORIZED must not count here either.
  return url.protocol === 'https:'
    ? httpsRequest(url, { ...options, rejectUnauthorized: true })
    : httpRequest(url, options);
}

/** @param awaited a socket at which another agent should be */
function checkIsStream({ statusCode = 0, headers }: IncomingMessage, awaited: string | undefined): void {
  if (statusCode === 200 && headers['content-type'] === MEDIA_TYPE) return;
  if (statusCode === 429 || statusCode >= 500)
    throw new DstackError('NOT_READY', `the guest agent answered the request for an SVID with status ${statusCode}`);
  if (awaited !== undefined) throw new AgentAwaited('UNREACHABLE', explainFailure({ socketPath: awaited }, 'ENOENT'));
  throw new DstackError(
    'REFUSED',
    `this socket gives no SVIDs (status ${statusCode}): mutualTls needs the dstack.sock of dstack-node's guest agent, ` +
      "and its KMS. Beside upstream's agent, add the service dstack-agent and mount its volume, as " +
      "dstack-node's docs/guides/agent-container.md shows",
  );
}

/** @throws DstackError, also at the end of the stream */
export async function* readStream(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Svid> {
  let unread = Buffer.alloc(0);
  for await (const chunk of chunks) {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= PREFIX) {
      const [flags, length] = [unread.readUInt8(0), unread.readUInt32BE(1)];
      if (flags !== FLAGS.message && flags !== FLAGS.end) throw malformed(`its message has the flags ${flags}`);
      if (length > MAX_MESSAGE) throw malformed(`its message has over ${MAX_MESSAGE} bytes`);
      if (unread.length < PREFIX + length) break;
      const message = parseJson(unread.subarray(PREFIX, PREFIX + length));
      unread = unread.subarray(PREFIX + length);
      if (flags === FLAGS.end) throw refusalIn(message);
      yield readSvid(message);
    }
  }
  throw refusalIn(null);
}

function parseJson(bytes: Buffer): unknown {
  try {
    return JSON.parse(bytes.toString('utf8'));
  } catch {
    throw malformed('its message is no JSON');
  }
}

function refusalIn(end: unknown): DstackError {
  const { code, message } = Object(Object(end).error) as Record<string, unknown>;
  if (typeof code !== 'string') return new DstackError('NOT_READY', 'the guest agent ended the stream of SVIDs');
  const reason = typeof message === 'string' ? message : code;
  return new DstackError(CODES.get(code) ?? 'REFUSED', `the guest agent gives no SVID: ${reason}`);
}
