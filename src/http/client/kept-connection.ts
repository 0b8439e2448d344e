import type { Socket } from 'node:net';
import { BodyTooLarge } from './bounded-body.js';
import { requestOver, type UnpooledRequest, type UnpooledResponse } from './unpooled.js';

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
  async request(url: URL, request: UnpooledRequest, connect: () => Promise<Socket>): Promise<UnpooledResponse> {
    const idle = this.#take();
    try {
      if (idle !== null && !idle.destroyed) return await this.#requestOver(idle, url, request);
    } catch (error) {
      // Any other failure may only mean that the server has closed the connection meanwhile.
      if (request.signal.aborted || error instanceof BodyTooLarge) throw error;
    }
    return this.#requestOver(await connect(), url, request);
  }

  async #requestOver(socket: Socket, url: URL, request: UnpooledRequest): Promise<UnpooledResponse> {
    try {
      const headers = { ...request.headers, Connection: 'keep-alive' };
      const response = await requestOver(socket.ref(), url, { ...request, headers });
      this.#close();
      this.#idle = { socket: socket.unref(), timer: setTimeout(() => this.#close(), IDLE_MS).unref() };
      return response;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  #take(): Socket | null {
    const idle = this.#idle;
    this.#idle = null;
    clearTimeout(idle?.timer);
    return idle?.socket ?? null;
  }

  #close(): void {
    this.#take()?.destroy();
  }
}
