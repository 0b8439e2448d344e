import type { Socket } from 'node:net';
import { BodyTooLarge } from './bounded-body.ts';
import { certificateOf, requestOver, type ResponseWithCertificate, type UnpooledRequest } from './unpooled.ts';

/** Milliseconds for which an idle connection is kept. Our listeners keep theirs longer. */
const IDLE_MS = 10_000;

/**
 * One connection for a series of requests to one server. A request may be sent twice, so it must do no harm then.
 * Requests that overlap get a connection each. An idle connection does not keep the process alive.
 */
export class KeptConnection {
  #idle: { readonly socket: Socket; readonly timer: NodeJS.Timeout } | null = null;

  /**
   * @param connect opens a connection, and judges its server in the same way for all requests
   * @throws as `connect` and `requestOver`
   */
  async request(url: URL, request: UnpooledRequest, connect: () => Promise<Socket>): Promise<ResponseWithCertificate> {
    const idle = this.take();
    try {
      if (idle !== null) return await this.#requestOver(idle, url, request);
    } catch (error) {
      // Any other failure may only mean that the server has closed the connection meanwhile.
      if (request.signal.aborted || error instanceof BodyTooLarge) throw error;
    }
    return this.#requestOver(await connect(), url, request);
  }

  async #requestOver(socket: Socket, url: URL, request: UnpooledRequest): Promise<ResponseWithCertificate> {
    try {
      const [headers, certificate] = [{ ...request.headers, Connection: 'keep-alive' }, certificateOf(socket)];
      const response = await requestOver(socket, url, { ...request, headers });
      this.close();
      if (response.staysOpen)
        this.#idle = { socket: socket.unref(), timer: setTimeout(() => this.close(), IDLE_MS).unref() };
      else socket.destroy();
      return { ...response, certificate };
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /** The idle connection, which is then the caller's; null if none can carry another request. */
  take(): Socket | null {
    if (this.#idle === null) return null;
    const { socket, timer } = this.#idle;
    this.#idle = null;
    clearTimeout(timer);
    if (isReady(socket)) return socket.ref();
    socket.destroy();
    return null;
  }

  close(): void {
    this.take()?.destroy();
  }
}

/** True for an open connection without unread bytes, which would be taken for the next response. */
export function isReady(socket: Socket): boolean {
  return socket.readyState === 'open' && socket.readableLength === 0;
}
