import type { DescMethod, DescService } from '@bufbuild/protobuf';
import type { ContextValues, HandlerContext } from '@connectrpc/connect';
import type { Call } from '../call.ts';
import { webHeaders } from '../exchange.ts';

/** The context of a prpc call. Headers and the signal are made only for a handler that reads them. */
export class PrpcContext implements HandlerContext {
  readonly protocolName = 'prpc';
  readonly method: DescMethod;
  readonly service: DescService;
  readonly values: ContextValues;
  readonly timeoutMs: HandlerContext['timeoutMs'];
  readonly #call: Call;

  constructor(method: DescMethod, call: Call) {
    this.method = method;
    this.service = method.parent;
    this.values = call.values;
    this.timeoutMs = call.timeoutMs;
    this.#call = call;
  }

  get signal(): AbortSignal {
    return this.#call.signal;
  }

  get url(): string {
    return `http://localhost${this.#call.response.req.url}`;
  }

  get requestMethod(): string {
    return this.#call.response.req.method ?? '';
  }

  get requestHeader(): Headers {
    return webHeaders(this.#call.response.req);
  }

  /** prpc has no metadata in responses, so what a handler sets here is dropped. */
  get responseHeader(): Headers {
    return new Headers();
  }

  get responseTrailer(): Headers {
    return new Headers();
  }
}
