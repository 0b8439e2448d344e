// Unusual and damaged responses to the SDK for TypeScript.
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { post } from '../../sdk/typescript/src/agent-request.ts';
import { scratchFolder } from '../support/sdk/svid-agent.ts';

const KEPT = 'HTTP/1.1 200 OK\r\n';
const RUNS = { seed: 106, numRuns: 200 };

async function serve() {
  const socketPath = join(scratchFolder(), 'agent.sock');
  const connections: Socket[] = [];
  let next = { pieces: [] as (string | Uint8Array)[], ends: false };
  async function respond(socket: Socket) {
    const { pieces, ends } = next;
    for (const piece of pieces) {
      socket.write(piece);
      await nextTurn();
      await nextTurn();
    }
    if (ends) socket.end();
  }
  const server = createServer((socket) => {
    connections.push(socket);
    socket.on('data', () => void respond(socket)).on('error', () => undefined);
  });
  onTestFinished(() => {
    server.close();
    for (const socket of connections) socket.destroy();
  });
  await once(server.listen(socketPath), 'listening');
  const ask = (pieces: (string | Uint8Array)[], ends = false) => {
    next = { pieces, ends };
    return post({ socketPath }, { path: '/Info', body: '{}', timeoutMs: 20_000, mayReuse: true });
  };
  return { ask, connections };
}

it('reads the same text wherever a response is cut, on one connection', async () => {
  const { ask, connections } = await serve();
  const cases = fc.tuple(fc.string({ unit: 'grapheme' }), fc.array(fc.nat(120), { maxLength: 8 }));
  const property = fc.asyncProperty(cases, async ([text, cuts]) => {
    const bytes = Buffer.from(`${KEPT}content-LENGTH:  ${Buffer.byteLength(text)}\r\n\r\n${text}`);
    const ends = [...cuts.toSorted((a, b) => a - b), Infinity];
    const pieces = ends.map((end, at) => bytes.subarray(ends[at - 1] ?? 0, end)).filter(({ length }) => length > 0);
    expect(await ask(pieces)).toEqual({ status: 200, text });
  });
  await fc.assert(property, RUNS);
  expect(connections).toHaveLength(1);
});

it('gives a result or its own error for a response with any damage', async () => {
  const { ask } = await serve();
  const whole = Buffer.from(`${KEPT}Content-Length: 2\r\n\r\n{}`);
  const damage = fc.tuple(fc.nat(whole.length), fc.nat(4), fc.uint8Array({ maxLength: 4 }));
  const property = fc.asyncProperty(damage, async ([at, removed, added]) => {
    const damaged = Buffer.concat([whole.subarray(0, at), added, whole.subarray(at + removed)]);
    const outcome = await ask([damaged], true).then(
      () => 'OK',
      ({ code }) => code,
    );
    expect(['OK', 'UNREACHABLE']).toContain(outcome);
  });
  await fc.assert(property, RUNS);
});

it.each([
  ['has no length', 'HTTP/1.1 200 OK\r\n\r\n{}', true],
  ['closes it', 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}', false],
  ['is followed by another', `${KEPT}Content-Length: 2\r\n\r\n{}${KEPT}Content-Length: 2\r\n\r\n[]`, false],
])('keeps no connection after a response that %s', async (_, response, ends) => {
  const { ask, connections } = await serve();
  for (let call = 0; call < 2; call++) expect(await ask([response], ends)).toEqual({ status: 200, text: '{}' });
  expect(connections).toHaveLength(2);
});

it.each([
  ['another protocol', 'SSH-2.0-OpenSSH\r\n'],
  ['a change of protocol', 'HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: a\r\n\r\n'],
  ['endless headers', `${KEPT}${'a: b\r\n'.repeat(20_000)}`],
  ['two lengths', `${KEPT}Content-Length: 2\r\nContent-Length: 1\r\n\r\n{}`],
  ['a negative length', `${KEPT}Content-Length: -2\r\n\r\n{}`],
])('refuses %s without waiting for the end of the connection', async (_, response) => {
  const { ask } = await serve();
  await expect(ask([response])).rejects.toMatchObject({ code: 'UNREACHABLE' });
});

it('takes no part of a body for the whole', async () => {
  const { ask } = await serve();
  const cut = ask([`${KEPT}Content-Length: 3\r\n\r\n{}`], true);
  await expect(cut).rejects.toMatchObject({ code: 'UNREACHABLE', cause: { code: 'ECONNRESET' } });
});
