import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { HttpClient } from '../../../src/http/client/client.ts';
import { matchedResponses } from '../../../src/kms/policy/matched-responses.ts';

/** A server that closes no connection. A response that it sends `twice` comes again when the next request has arrived. */
async function serving() {
  const state = { echoes: true, twice: false, cut: 0, status: 200, connections: 0, requests: 0 };
  const server = createServer((socket) => {
    state.connections++;
    let surplus = '';
    socket.on('error', () => undefined);
    socket.on('data', (request) => {
      state.requests++;
      const about = /\d+/.exec(String(request))?.[0];
      const body = JSON.stringify({ about, id: state.echoes ? about : undefined });
      const response = `HTTP/1.1 ${state.status} X\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
      socket.write(surplus || response);
      if (state.twice || surplus) surplus = response.slice(state.cut);
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const http = new HttpClient();
  onTestFinished(() => (server.close(), http.close()));
  const send = matchedResponses(http, 'id');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ask = (id: number, more = {}) =>
    send(`${url}/${id}`, id, { timeoutMs: 20_000, maxBytes: 99, ...more }).finally(nextTurn);
  return { state, ask };
}

it('each request gets its own response, whenever a server omits the id or answers twice, whole or in part', async () => {
  const step = fc.record({
    echoes: fc.boolean(),
    twice: fc.boolean(),
    cut: fc.constantFrom(0, 20),
    status: fc.constantFrom(200, 404, 500),
  });
  const property = fc.property(fc.array(step, { minLength: 8 }), async (steps) => {
    const { state, ask } = await serving();
    for (const [id, behaviour] of steps.entries()) {
      Object.assign(state, behaviour);
      expect(await ask(id)).toMatchObject({ status: behaviour.status, json: { about: String(id) } });
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 30 });
});

it('keeps a connection while ids come back, and repeats only the request at which they stop', async () => {
  const { state, ask } = await serving();
  for (const [echoes, connections, requests] of [
    [true, 2, 10],
    [false, 10, 11],
    [true, 1, 10],
  ]) {
    Object.assign(state, { echoes, connections: 0, requests: 0 });
    for (let id = 0; id < 10; id++) await ask(id);
    expect(state).toMatchObject({ connections, requests });
  }
});

it('fails where the caller allows no repetition', async () => {
  const { state, ask } = await serving();
  await ask(1);
  state.twice = true;
  await ask(2);
  await expect(ask(3, { mayRepeat: () => false })).rejects.toThrow('belongs to another request');
});
