import { once } from 'node:events';
import type { DescService } from '@bufbuild/protobuf';
import { Code, ConnectError, type Interceptor, type ServiceImpl } from '@connectrpc/connect';
import { type Health, HealthCheckResponse_ServingStatus as Status } from '../../../gen/grpc/health/v1/health_pb.ts';
import { callOf } from '../call.ts';

/** Milliseconds between two checks while anybody watches. */
const INTERVAL_MS = 500;

/** Follows the health of a listener with one check at a time, however many clients watch. */
class HealthWatch {
  readonly #serving: () => boolean | Promise<boolean>;
  readonly #waiting = new Set<(serving: boolean) => void>();
  #isPolling = false;

  constructor(serving: () => boolean | Promise<boolean>) {
    this.#serving = serving;
  }

  /** The current state, then each change. If the listener drains, the last state is false. */
  async *states(signal: AbortSignal): AsyncIterable<boolean> {
    let state = await this.#check();
    yield state;
    while (await this.#changes(state, signal)) yield (state = !state);
    if (state && ConnectError.from(signal.reason).code === Code.Unavailable) yield false;
  }

  /** Resolves with true at a change, and with false when aborted. */
  #changes(from: boolean, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const done = (): void => {
        this.#waiting.delete(compare);
        signal.removeEventListener('abort', done);
        resolve(!signal.aborted);
      };
      const compare = (serving: boolean): void => {
        if (serving !== from) done();
      };
      signal.addEventListener('abort', done);
      this.#waiting.add(compare);
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isPolling || this.#waiting.size === 0) return;
    this.#isPolling = true;
    setTimeout(() => void this.#poll(), INTERVAL_MS).unref();
  }

  async #poll(): Promise<void> {
    const serving = this.#waiting.size > 0 && (await this.#check());
    for (const compare of this.#waiting) compare(serving);
    this.#isPolling = false;
    this.#schedule();
  }

  async #check(): Promise<boolean> {
    try {
      return await this.#serving();
    } catch {
      return false;
    }
  }
}

/**
 * gRPC health (https://github.com/grpc/grpc/blob/master/doc/health-checking.md): the process as a whole under the empty
 * name, and each of its services; all of them are up, or none.
 */
export function healthService(
  services: readonly DescService[],
  serving: () => boolean | Promise<boolean>,
): ServiceImpl<typeof Health> {
  const names = ['', ...services.map((service) => service.typeName)];
  const answer = async (): Promise<{ readonly status: Status }> => ({
    status: (await serving()) ? Status.SERVING : Status.NOT_SERVING,
  });
  const health = new HealthWatch(serving);
  return {
    check({ service }) {
      if (!names.includes(service)) throw new ConnectError('unknown service', Code.NotFound);
      return answer();
    },

    async list() {
      const all = await answer();
      return { statuses: Object.fromEntries(names.map((name) => [name, all])) };
    },

    async *watch({ service }, context) {
      const { signal } = context;
      if (names.includes(service)) {
        for await (const up of health.states(signal)) {
          if (!up && !signal.aborted) callOf(context).connection.dismiss?.();
          yield { status: up ? Status.SERVING : Status.NOT_SERVING };
        }
        return;
      }
      yield { status: Status.SERVICE_UNKNOWN };
      if (!signal.aborted) await once(signal, 'abort');
    },
  };
}

/** Clients stop using a server whose Watch fails with any other code than UNIMPLEMENTED (gRFC A17), and anybody can open streams. */
export const watchErrors: Interceptor = (next) => async (request) => {
  const response = await next(request);
  return response.stream ? { ...response, message: passedOn(response.message) } : response;
};

async function* passedOn<T>(messages: AsyncIterable<T>): AsyncIterable<T> {
  try {
    yield* messages;
  } catch (error) {
    if (ConnectError.from(error).code !== Code.ResourceExhausted) throw error;
    throw new ConnectError('too many open streams: use Check', Code.Unimplemented);
  }
}
