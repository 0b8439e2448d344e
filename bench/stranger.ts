// An unattested client at 127.0.0.1 that occupies as much of a KMS as it can until it is killed: `stranger.js <kind>
// <port> <file with a SignCert request>`.
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import type { Stranger } from './strangers.ts';

const host = '127.0.0.1';

function tls(port: number, protocol: 'h2' | 'http/1.1'): TLSSocket {
  return connectTls({ host, port, rejectUnauthorized: false, ALPNProtocols: [protocol] }).on('error', () => undefined);
}

const opened = (socket: TLSSocket): Promise<unknown> =>
  new Promise((resolve) => socket.once('secureConnect', resolve).once('close', resolve));

async function closed(port: number): Promise<void> {
  const one = async (): Promise<void> => {
    const socket = tls(port, 'h2');
    await opened(socket);
    await new Promise((resolve) => socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0', resolve));
    socket.destroy();
  };
  for (let left = 5000; left > 0; left -= 4) await Promise.all(Array.from({ length: 4 }, one));
}

async function silent(port: number): Promise<never> {
  const sockets: Socket[] = [];
  for (;;) {
    for (let at = 0; at < 5000; at++)
      if (sockets[at]?.destroyed !== false) sockets[at] = connect({ host, port }).on('error', () => undefined);
    ready();
    await delay(10_000);
  }
}

async function bodies(port: number): Promise<void> {
  const size = 1280 * 1024;
  for (let at = 0; at < 100; at++) {
    const socket = tls(port, 'http/1.1');
    await opened(socket);
    socket.write(`POST /prpc/SignCert?json HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${size}\r\n\r\n`);
    socket.write(Buffer.alloc(size - 1, ' '));
    await delay(30);
  }
}

async function streams(port: number): Promise<void> {
  for (let at = 0; at < 10; at++) {
    const session = connectHttp2(`https://localhost:${port}`, { createConnection: () => tls(port, 'h2') }).on(
      'error',
      () => undefined,
    );
    await new Promise((resolve) => session.once('connect', resolve).once('close', resolve));
    const request = { ':method': 'POST', ':path': '/dstack.kms.v1.KMS/GetKey', 'content-type': 'application/grpc' };
    for (let stream = 0; stream < 100; stream++) session.request(request).on('error', () => undefined);
  }
}

async function evidence(port: number, file: string): Promise<never> {
  const body = readFileSync(file);
  const head = `POST /prpc/SignCert?json HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`;
  const one = async (): Promise<never> => {
    for (;;) {
      const socket = tls(port, 'http/1.1');
      await opened(socket);
      socket.write(head);
      socket.write(body);
      await new Promise((resolve) => socket.once('data', resolve).once('close', resolve));
      socket.destroy();
    }
  };
  return Promise.race(Array.from({ length: 4 }, one));
}

const state = { ready: false };
function ready(): void {
  if (!state.ready) process.stdout.write('ready\n');
  state.ready = true;
}

const [, , kind, port, file = ''] = process.argv;
const kinds: Readonly<Record<Stranger, (port: number, file: string) => Promise<void>>> = {
  closed,
  silent,
  bodies,
  streams,
  evidence,
};
if (kind === 'closed' || kind === 'evidence') ready();
await kinds[kind as Stranger](Number(port), file);
ready();
await delay(60_000);
