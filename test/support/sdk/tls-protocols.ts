// A server and a client for each of Node's modules. The server answers with the id of its caller.
import { once } from 'node:events';
import * as http2 from 'node:http2';
import * as https from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import * as nodeTls from 'node:tls';
import type { MutualTls } from '../../../sdk/typescript/src/index.ts';
import { cleanups } from '../cleanups.ts';

export interface Protocol {
  readonly name: string;
  server(answer: (socket: object) => string): nodeTls.Server;
  call(tls: MutualTls, peers: string[], port: number): Promise<string>;
}

export function get(port: number, options: https.RequestOptions): Promise<string> {
  return new Promise((resolve, reject) => {
    https.get(`https://127.0.0.1:${port}/`, options, (response) => resolve(text(response))).on('error', reject);
  });
}

export const HTTPS: Protocol = {
  name: 'node:https',
  server: (answer) => https.createServer((request, response) => response.end(answer(request.socket))),
  call: (tls, peers, port) => get(port, tls.clientOptions(peers)),
};

export const HTTP2: Protocol = {
  name: 'node:http2',
  server: (answer) => http2.createSecureServer({}, (request, response) => response.end(answer(request.socket))),
  call(tls, peers, port) {
    const session = http2.connect(`https://127.0.0.1:${port}`, tls.clientOptions(peers));
    return new Promise<string>((resolve, reject) => {
      session.on('error', reject);
      text(session.request()).then(answered).then(resolve, reject);
    }).finally(() => session.close());
  },
};

export const TLS: Protocol = {
  name: 'node:tls',
  server: (answer) => nodeTls.createServer((socket) => socket.resume().end(answer(socket))),
  call(tls, peers, port) {
    const socket = tls.connect({ host: '127.0.0.1', port }, peers);
    socket.write('a secret');
    return text(socket).then(answered);
  },
};

export const PROTOCOLS = [HTTPS, HTTP2, TLS];

function answered(answer: string): string {
  if (answer === '') throw new Error('the server hung up');
  return answer;
}

/** Returns the port. */
export async function listen(server: nodeTls.Server): Promise<number> {
  const sockets: Socket[] = [];
  server.on('connection', (socket: Socket) => sockets.push(socket)).listen(0, '127.0.0.1');
  cleanups.push(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

export interface Service {
  readonly server: nodeTls.Server;
  readonly port: number;
  /** The id of each caller that reached the handler. */
  readonly callers: string[];
  readonly refusals: Error[];
}

export async function serve(protocol: Protocol, tls: MutualTls, peers: string[]): Promise<Service> {
  const callers: string[] = [];
  const refusals: Error[] = [];
  const server = protocol.server((socket) => {
    const index = callers.push('unknown') - 1;
    return (callers[index] = tls.peerOf(socket).app_id);
  });
  tls.secure(server, peers).on('tlsClientError', (error) => refusals.push(error));
  return { server, port: await listen(server), callers, refusals };
}

/** Waits in real time, also under fake timers. The test's own time limit ends it. */
export async function until(isDone: () => unknown): Promise<void> {
  while (!(await isDone())) await delay(5);
}
