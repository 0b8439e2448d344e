import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import type { Destination } from '../../../src/http/client/transport.ts';
import { startTestRelay } from '../../support/connect-relay.ts';

const to = (port: number): Destination => ({ host: 'localhost', port, scheme: 'https' });
const patient = new AbortController().signal;

/** A server that returns what it receives. */
async function startEcho(): Promise<{ readonly port: number; readonly clients: Socket[] }> {
  const clients: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    clients.push(socket.on('error', () => undefined));
    socket.pipe(socket);
  }).listen(0, 'localhost');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, clients };
}

test('a tunnel passes on bytes in both directions, and the end of each', async () => {
  const { port } = await startEcho();
  const relay = await startTestRelay([`localhost:${port}`]);
  const tunnel = await relay.open(to(port), patient);
  const sent = 'x'.repeat(1_000_000);
  tunnel.end(sent);
  expect(await text(tunnel)).toBe(sent);
  expect(relay.log).toEqual([`tunnel opened: localhost:${port}`]);
});

test('only the allowed destinations are reached, and the client learns why', async () => {
  const { port, clients } = await startEcho();
  const relay = await startTestRelay([`localhost:${port + 1}`]);
  await expect(relay.open(to(port), patient)).rejects.toThrow(/403 the relay does not allow/);
  await expect(relay.open({ ...to(port + 1), host: '127.0.0.1' }, patient)).rejects.toThrow(/403/);
  expect(clients).toEqual([]);
  expect(relay.log[0]).toBe(`refused: not an allowed destination: localhost:${port}`);
});

test('a destination that does not answer is a refusal', async () => {
  const relay = await startTestRelay(['localhost:1']);
  await expect(relay.open(to(1), patient)).rejects.toThrow(/502 the relay cannot reach/);
});

test('it is no proxy for anything else', async () => {
  const relay = await startTestRelay([]);
  const client = connect(relay.path);
  client.end('GET http://localhost/ HTTP/1.1\r\nHost: localhost\r\n\r\n');
  expect(await text(client)).toMatch(/^HTTP\/1\.1 405 /);
});

test('connections above the limit are closed; room comes back with the end of a tunnel', async () => {
  const { port } = await startEcho();
  const relay = await startTestRelay([`localhost:${port}`], 1);
  const first = await relay.open(to(port), patient);
  await expect(relay.open(to(port), patient)).rejects.toThrow(/no tunnel/);
  first.destroy();
  await expect.poll(() => relay.open(to(port), patient).then(Boolean, () => false)).toBe(true);
});

test('stopping it closes the tunnels at both ends', async () => {
  const { port, clients } = await startEcho();
  const relay = await startTestRelay([`localhost:${port}`]);
  const tunnel = await relay.open(to(port), patient);
  const closed = Promise.all([once(tunnel, 'close'), once(clients[0] as Socket, 'close')]);
  tunnel.resume();
  await relay.stop();
  await closed;
});
