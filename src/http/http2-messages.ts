// A request and its response on one HTTP/2 stream. Node's compatibility objects are two more streams with fourteen
// listeners, and end every answer with a second write, so they are created only for code that needs them.
import { Http2ServerRequest, Http2ServerResponse, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';

/** The members of `IncomingMessage` that handlers use. */
export class Http2Request {
  readonly stream: ServerHttp2Stream;
  readonly headers: IncomingHttpHeaders;
  readonly rawHeaders: readonly string[];

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, rawHeaders: readonly string[]) {
    this.stream = stream;
    this.headers = headers;
    this.rawHeaders = rawHeaders;
  }

  get method(): string | undefined {
    return this.headers[':method'];
  }

  get url(): string | undefined {
    return this.headers[':path'];
  }

  get destroyed(): boolean {
    return this.stream.destroyed;
  }

  /** Discards the rest of the body. */
  resume(): void {
    this.stream.resume();
  }
}

/** The members of `ServerResponse` that the pipeline uses. `Responder` writes the answer to the stream. */
export class Http2Response {
  readonly req: Http2Request;
  readonly stream: ServerHttp2Stream;
  /** Those of `setHeader`, by lower-case name; null for none. */
  headers: Record<string, string> | null = null;
  #compatible: Http2ServerResponse | null = null;

  constructor(request: Http2Request) {
    this.req = request;
    this.stream = request.stream;
  }

  get destroyed(): boolean {
    return this.stream.destroyed;
  }

  get headersSent(): boolean {
    return this.stream.headersSent;
  }

  /** Node's response, whose `req` is Node's request. They report no event that came before the first use. */
  get compatible(): Http2ServerResponse {
    if (this.#compatible !== null) return this.#compatible;
    const { stream, headers, rawHeaders } = this.req;
    // The response finds its request through the stream.
    new Http2ServerRequest(stream, headers, {}, rawHeaders).on('error', ignore);
    const response = new Http2ServerResponse(stream).on('error', ignore);
    for (const [name, value] of Object.entries(this.headers ?? {})) response.setHeader(name, value);
    return (this.#compatible = response);
  }

  setHeader(name: string, value: string): void {
    (this.headers ??= {})[name.toLowerCase()] = value;
    this.#compatible?.setHeader(name, value);
  }

  once(event: 'close', listener: () => void): void {
    this.stream.once(event, listener);
  }

  destroy(): void {
    this.stream.destroy();
  }
}

export function ignore(): void {
  // Errors of a request are handled where it is read and answered.
}
