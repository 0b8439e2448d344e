import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer as createHttpsServer } from 'node:https';
import { createServer, type Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { archiveOf } from '../images/small-image.ts';
import type { Guest } from './guest.ts';
import { SITE_ADDRESS, SITE_TLS } from './machine.ts';
import { OS_IMAGES } from './os-images.ts';
import { decide, type Policy } from './policy-service.ts';
import { forward } from './vmm.ts';

export const IMAGE_URL = 'https://images.example.com/{OS_IMAGE_HASH}.tar.gz';

export interface FrontOptions {
  /** Where the gateway sends a connection for an application id or an instance id. */
  readonly guestOf: (id: string) => Guest | undefined;
  /** The policy service reads this file for every request. */
  readonly policyFile: string;
  /** The folder that tokens.example.com serves. */
  readonly issuerFolder?: string;
}

/**
 * Port 443 of the site: policy.example.com, images.example.com, and the gateway's proxy, which passes
 * `<id>-<port>.gateway.example.com` on to a guest, with its TLS if an `s` follows the port.
 * @returns a function that ends it
 */
export async function startFront({ guestOf, policyFile, issuerFolder }: FrontOptions): Promise<() => void> {
  const tls = { key: readFileSync(SITE_TLS.key), cert: readFileSync(SITE_TLS.cert) };
  const services = createHttpsServer(tls, async (request, response) => {
    if (request.headers.host === 'tokens.example.com' && issuerFolder !== undefined)
      return void response.end(await readFile(`${issuerFolder}${request.url}`).catch(() => ''));
    const image = Object.values(OS_IMAGES).find(({ hash }) => request.url === `/${hash}.tar.gz`);
    if (image !== undefined) return void response.end(archiveOf(image.files));
    const answer = await decide(request, JSON.parse(readFileSync(policyFile, 'utf8')) as Policy);
    response.writeHead(answer === null ? 404 : 200, { 'content-type': 'application/json' }).end(JSON.stringify(answer));
  });
  const route = (socket: Socket): void => {
    // A ClientHello has its server name in the clear, but may come in more than one piece.
    const hello = socket.read() as Buffer | null;
    if (hello === null) return void socket.destroy();
    socket.unshift(hello);
    if (hello.length < 5 || hello.length < 5 + hello.readUInt16BE(3)) return void setTimeout(route, 10, socket);
    const [, id, port, passes] = /([0-9a-f]{40})-(\d+)(s?)\.gateway\.example\.com/.exec(hello.toString('latin1')) ?? [];
    if (id === undefined) return void services.emit('connection', socket);
    const guest = guestOf(id);
    if (guest === undefined) return void socket.destroy();
    forward(passes === 's' ? socket : new TLSSocket(socket, { ...tls, isServer: true }), guest.address, Number(port));
  };
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket.on('error', () => {}).once('readable', () => route(socket)));
  });
  await once(server.listen(443, SITE_ADDRESS), 'listening');
  return () => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
}
