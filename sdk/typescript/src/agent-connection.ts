import { type ClientRequest, type IncomingMessage, request as httpRequest, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { type AgentAddress, agentAddress, explainFailure, isAwaited, USE_SOCKET } from './agent-address.js';
import { Answer } from './answer.js';
import { DstackError } from './dstack-error.js';
import { checkTimeout, EPOCH_NAME, readOptions } from './options.js';

export interface ClientOptions {
  /**
   * Milliseconds a call may take. Default: 30000; evidence takes the hardware up to a few seconds. Before that, a call
   * waits as long for a socket in a mounted volume.
   */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 30_000;
/** Milliseconds between attempts to reach an agent that does not listen yet. */
const PAUSE_MS = 100;
/** Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long. */
const MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024;

/** Calls of the guest agent: JSON over HTTP, one connection each. */
export class AgentConnection {
  readonly #endpoint: string | undefined;
  readonly #timeoutMs: number;

  /** @param endpoint path of a unix socket or http(s) URL; see `agentAddress` for the default */
  constructor(endpoint: string | undefined, options: ClientOptions) {
    if (endpoint && typeof endpoint !== 'string')
      throw new TypeError(
        'endpoint must be a string, the path of a socket or a URL; options come second, as in new DstackClient(endpoint, { timeoutMs })',
      );
    agentAddress(endpoint);
    this.#endpoint = endpoint;
    this.#timeoutMs =
      readOptions('the dstack client', options, { known: { timeoutMs: 'plain' }, refused: EPOCH_NAME }).timeoutMs ??
      TIMEOUT_MS;
    checkTimeout(this.#timeoutMs);
  }

  /**
   * @param path e.g. `/GetKey`
   * @throws DstackError
   */
  async call(path: string, message: Readonly<Record<string, unknown>>, timeoutMs = this.#timeoutMs): Promise<Answer> {
    const ask = (): Promise<HttpAnswer> => postWhenThere(this.#endpoint, path, JSON.stringify(message), timeoutMs);
    const { status, text } = await ask().catch((error: unknown) => {
      if (isRepeatable(path, error)) return ask();
      throw error;
    });
    const fields = parseJson(text);
    if (status === 200 && fields !== undefined) return new Answer(path, fields);
    const [error, code, kmsCode, reason] = ['error', 'code', 'kms_code', 'reason'].map((name) => {
      const value: unknown = Reflect.get(Object(fields), name);
      return typeof value === 'string' ? value : undefined;
    });
    if (error !== undefined) throw new DstackError(code ?? 'REFUSED', error, undefined, kmsCode, reason);
    if (status !== 404) {
      const advice = status < 500 ? `, so this may be another service. ${USE_SOCKET}` : '';
      throw new DstackError(
        'INVALID_ANSWER',
        `the guest agent answered ${path} with status ${status} and no JSON${advice}`,
      );
    }
    // On its socket, no agent answers 404 for a path without a version.
    const probe = path.startsWith('/v1/')
      ? await post(agentAddress(this.#endpoint), '/Version', '{}', timeoutMs).catch(() => null)
      : { status };
    if (probe?.status === 404)
      throw new DstackError(
        'REFUSED',
        `this address is not the guest agent's socket: it has no ${path}. ${USE_SOCKET}`,
      );
    throw new DstackError('REFUSED', `the guest agent is too old for this call: it has no ${path}`);
  }
}

/**
 * True when the connection broke off: the agent was restarted, and the next one is there at once. An event is not
 * repeated, since it may have been measured.
 */
function isRepeatable(path: string, error: unknown): boolean {
  const code = error instanceof DstackError ? codeOf(error.cause) : undefined;
  return path !== '/EmitEvent' && (code === 'ECONNRESET' || code === 'EPIPE');
}

/** Under Jest and in `node:vm`, Node's errors are no instances of this realm's `Error`. */
function codeOf(error: unknown): string | undefined {
  const code: unknown = Reflect.get(Object(error), 'code');
  return typeof code === 'string' ? code : undefined;
}

interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

/** After a reboot Docker starts containers in any order, and the agent's container may restart at any time. */
async function postWhenThere(
  endpoint: string | undefined,
  path: string,
  body: string,
  timeoutMs: number,
): Promise<HttpAnswer> {
  for (const until = performance.now() + timeoutMs; ; await sleep(PAUSE_MS)) {
    const address = agentAddress(endpoint);
    try {
      return await post(address, path, body, timeoutMs);
    } catch (error) {
      if (!isAwaited(address, codeOf(Object(error).cause)) || performance.now() >= until) throw error;
    }
  }
}

async function post(address: AgentAddress, path: string, body: string, timeoutMs: number): Promise<HttpAnswer> {
  const deadline = AbortSignal.timeout(timeoutMs);
  const request = open(address, path, {
    method: 'POST',
    agent: false,
    headers: { 'content-type': 'application/json', 'content-length': Buffer.byteLength(body) },
    signal: deadline,
  });
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      // Stays: an error nobody listens to would end the process.
      request.on('error', reject);
      request.once('response', resolve);
      // There is no other event when the server changes to another protocol.
      request.once('close', () => reject(new Error('the connection ended')));
      request.end(body);
    });
    return { status: response.statusCode ?? 0, text: await readText(response) };
  } catch (cause) {
    if (cause instanceof DstackError) throw cause;
    if (deadline.aborted)
      throw new DstackError('TIMEOUT', `the guest agent did not answer ${path} in ${timeoutMs} ms`, { cause });
    throw new DstackError('UNREACHABLE', explainFailure(address, codeOf(cause)), { cause });
  } finally {
    request.destroy();
  }
}

function open(address: AgentAddress, path: string, options: RequestOptions): ClientRequest {
  if ('socketPath' in address) return httpRequest({ ...options, socketPath: address.socketPath, path });
  const url = new URL(address.url.pathname.replace(/\/+$/, '') + path, address.url);
  return url.protocol === 'https:' ? httpsRequest(url, options) : httpRequest(url, options);
}

async function readText(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    length += chunk.length;
    if (length > MAX_ANSWER)
      throw new DstackError('INVALID_ANSWER', `the guest agent answered more than ${MAX_ANSWER} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString('utf8');
}

/** undefined for anything but JSON. */
function parseJson(text: string): unknown {
  try {
    return text === '' ? null : JSON.parse(text);
  } catch {
    return undefined;
  }
}
