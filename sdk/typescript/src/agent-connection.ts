import { setTimeout as sleep } from 'node:timers/promises';
import { agentAddress, isAwaited, USE_SOCKET } from './agent-address.js';
import { codeOf, type HttpAnswer, post } from './agent-request.js';
import { Answer } from './answer.js';
import { DstackError } from './dstack-error.js';
import type { AgentRequest } from './exchange.js';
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

/** Calls of the guest agent: JSON over HTTP. */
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
    // JSON would send such a number as null, which the agent reads as an absent field.
    for (const [name, value] of Object.entries(message))
      if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`${name} is invalid: ${value}`);
    // An event is never repeated, since it may have been measured. So it risks no connection that the agent is closing.
    const isRepeatable = path !== '/EmitEvent';
    const request = { path, body: JSON.stringify(message), timeoutMs, mayReuse: isRepeatable };
    const { status, text } = await postWhenThere(this.#endpoint, request).catch((error: unknown) => {
      if (isRepeatable && brokeOff(error)) return postWhenThere(this.#endpoint, { ...request, mayReuse: false });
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
      ? await post(agentAddress(this.#endpoint), { path: '/Version', body: '{}', timeoutMs, mayReuse: false }).catch(
          () => null,
        )
      : { status };
    if (probe?.status === 404)
      throw new DstackError(
        'REFUSED',
        `this address is not the guest agent's socket: it has no ${path}. ${USE_SOCKET}`,
      );
    throw new DstackError('REFUSED', `the guest agent is too old for this call: it has no ${path}`);
  }
}

/** True if the agent has closed an idle connection or was restarted. A new connection then reaches it at once. */
function brokeOff(error: unknown): boolean {
  const code = error instanceof DstackError ? codeOf(error.cause) : undefined;
  return code === 'ECONNRESET' || code === 'EPIPE';
}

/** After a reboot Docker starts containers in any order, and the agent's container may restart at any time. */
async function postWhenThere(endpoint: string | undefined, request: AgentRequest): Promise<HttpAnswer> {
  for (const until = performance.now() + request.timeoutMs; ; await sleep(PAUSE_MS)) {
    const address = agentAddress(endpoint);
    try {
      return await post(address, request);
    } catch (error) {
      if (!isAwaited(address, codeOf(Object(error).cause)) || performance.now() >= until) throw error;
    }
  }
}

/** undefined for anything but JSON. */
function parseJson(text: string): unknown {
  try {
    return text === '' ? null : JSON.parse(text);
  } catch {
    return undefined;
  }
}
