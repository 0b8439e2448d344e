import { setTimeout as sleep } from 'node:timers/promises';
import { agentAddress, isAwaited, isInVolume, USE_SOCKET } from './agent-address.ts';
import { type AgentRequest, codeOf, type HttpAnswer, post, timedOut } from './agent-request.ts';
import { Answer } from './answer.ts';
import { CallQueue } from './call-queue.ts';
import { DstackError } from './dstack-error.ts';
import { checkTimeout, readOptions } from './options.ts';

export interface ClientOptions {
  /**
   * Milliseconds a call may take. Default: 30000; evidence takes the hardware up to a few seconds. Before that, a call
   * waits as long for a socket in a mounted volume. Its wait behind other calls does not count while those are
   * answered quickly.
   */
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 30_000;
/** Milliseconds between attempts to reach an agent that does not listen yet. */
const PAUSE_MS = 100;
/** A stranger's request waits only so long for an agent that is away. */
const STRANGERS_WAIT_MS = 1_000;
/** Outside a volume, broken connections after which a request is sent again. */
const MAX_REPEATS = 3;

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
    this.#timeoutMs = readOptions('the dstack client', options, ['timeoutMs']).timeoutMs ?? TIMEOUT_MS;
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
    const request = { path, body: JSON.stringify(message), timeoutMs, mayReuse: path !== '/EmitEvent' };
    const answer = await CallQueue.of(this.#endpoint, path).run(timeoutMs, (leftMs) =>
      postWhenThere(this.#endpoint, request, leftMs, leftMs),
    );
    if (answer === null) throw timedOut(request);
    return this.#read(request, answer);
  }

  /** A call that a stranger has caused. Few of those are in progress, so they wait in no queue. @throws DstackError */
  async callForStranger(path: string, message: Readonly<Record<string, unknown>>): Promise<Answer> {
    const timeoutMs = this.#timeoutMs;
    const request = { path, body: JSON.stringify(message), timeoutMs, mayReuse: true };
    const waitMs = Math.min(timeoutMs, STRANGERS_WAIT_MS);
    return this.#read(request, await postWhenThere(this.#endpoint, request, timeoutMs, waitMs));
  }

  async #read({ path, timeoutMs }: AgentRequest, { status, text }: HttpAnswer): Promise<Answer> {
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

/**
 * After a reboot Docker starts containers in any order, and the agent's container may restart at any time.
 * @param leftMs for the first attempt
 * @param waitMs for an agent that is away
 */
async function postWhenThere(
  endpoint: string | undefined,
  request: AgentRequest,
  leftMs: number,
  waitMs: number,
): Promise<HttpAnswer> {
  const until = performance.now() + waitMs;
  for (let breaks = 0; ; leftMs = request.timeoutMs) {
    const address = agentAddress(endpoint);
    try {
      return await post(address, breaks === 0 ? request : { ...request, mayReuse: false }, leftMs);
    } catch (error) {
      const code = codeOf(Object(error).cause);
      const brokeOff = request.mayReuse && (code === 'ECONNRESET' || code === 'EPIPE');
      // The agent may only have closed an idle connection, and a new one then reaches it at once.
      if (brokeOff && ++breaks === 1) continue;
      const mayComeBack = brokeOff
        ? breaks <= MAX_REPEATS || ('socketPath' in address && isInVolume(address.socketPath))
        : isAwaited(address, code);
      if (!mayComeBack || performance.now() >= until) throw error;
    }
    await sleep(PAUSE_MS);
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
