// One HTTP request to the guest agent, within its limits of time and size.
// The global timers are those that an application's tests replace.
import { clearTimeout, setTimeout } from 'node:timers';
import { type AgentAddress, explainFailure } from './agent-address.ts';
import { DstackError } from './dstack-error.ts';
import type { AgentRequest, Receiver } from './exchange.ts';
import { exchangeOnSocket } from './socket-exchange.ts';
import { exchangeAtUrl } from './url-exchange.ts';

/** Bytes. Info with a compose file of 50 MiB is the largest answer, and escapes can make that four times as long. */
const MAX_ANSWER = (4 * 50 + 32) * 1024 * 1024;

export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

/** @throws DstackError */
export function post(address: AgentAddress, request: AgentRequest, leftMs = request.timeoutMs): Promise<HttpAnswer> {
  return new Promise((resolve, reject) => {
    let text = '';
    const receiver: Receiver = {
      onText(piece) {
        text += piece;
        if (text.length > MAX_ANSWER)
          end(new DstackError('INVALID_ANSWER', `the guest agent answered more than ${MAX_ANSWER} bytes`));
      },
      onComplete: (status) => end({ status, text }),
      onFailure: (cause) => end(new DstackError('UNREACHABLE', explainFailure(address, codeOf(cause)), { cause })),
    };
    const abandon =
      'socketPath' in address
        ? exchangeOnSocket(address.socketPath, request, receiver)
        : exchangeAtUrl(address.url, request, receiver);
    const timer = setTimeout(() => end(timedOut(request)), Math.ceil(leftMs)).unref();

    function end(outcome: HttpAnswer | DstackError): void {
      clearTimeout(timer);
      abandon();
      if (outcome instanceof DstackError) reject(outcome);
      else resolve(outcome);
    }
  });
}

export function timedOut({ path, timeoutMs }: AgentRequest): DstackError {
  return new DstackError('TIMEOUT', `the guest agent did not answer ${path} in ${timeoutMs} ms`);
}

/** Under Jest and in `node:vm`, Node's errors are no instances of this realm's `Error`. */
export function codeOf(error: unknown): string | undefined {
  const code: unknown = Reflect.get(Object(error), 'code');
  return typeof code === 'string' ? code : undefined;
}
