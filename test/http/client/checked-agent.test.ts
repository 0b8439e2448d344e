import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:https';
import { setImmediate } from 'node:timers/promises';
import { connect, type TLSSocket } from 'node:tls';
import { expect, it } from 'vitest';
import { fetchThrough } from '../../../sdk/typescript/src/mutual-tls-fetch.ts';
import { agentOver } from '../../../src/http/client/checked-agent.ts';
import { listen, until } from '../../support/sdk/tls-protocols.ts';
import { identityOf } from '../../support/verifier/sites.ts';

/** Each connection is handed over when the server has just sent its session tickets, so that those wait unread. */
async function start(listener: RequestListener) {
  const server = createServer(identityOf('site'), listener);
  const port = await listen(server);
  const sockets: TLSSocket[] = [];
  const agent = agentOver(async () => {
    const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false });
    sockets.push(socket);
    await once(server, 'secureConnection');
    await setImmediate();
    return socket;
  });
  const fetch = fetchThrough(() => agent);
  const get = (init?: RequestInit): Promise<Response> => fetch(`https://127.0.0.1:${port}`, init);
  return { server, agent, sockets, get, text: async (init?: RequestInit) => (await get(init)).text() };
}

it('takes a connection with unread session tickets, keeps it, and replaces it once the server has closed it', async () => {
  const { server, agent, sockets, text } = await start((_, response) => response.end('a'));
  for (let count = 0; count < 2; count++) {
    expect([await text(), sockets.length]).toEqual(['a', 1]);
    await until(() => Object.keys(agent.freeSockets).length > 0);
  }
  server.closeIdleConnections();
  await until(() => sockets[0]?.closed);
  expect([await text(), sockets.length]).toEqual(['a', 2]);
});

it('closes an idle connection itself', async () => {
  // The server announces two seconds, but never closes.
  const { server, sockets, text } = await start((_, response) =>
    response.setHeader('keep-alive', 'timeout=2').end('a'),
  );
  server.keepAliveTimeout = 0;
  expect(await text()).toBe('a');
  await until(() => sockets[0]?.closed);
});

it('carries long bodies both ways, also one that only the end of the connection ends', async () => {
  const body = 'abc'.repeat(1_000_000);
  const { sockets, text } = await start((request, response) => {
    response.removeHeader('transfer-encoding');
    request.pipe(response.setHeader('connection', 'close'));
  });
  expect((await text({ method: 'POST', body })) === body).toBe(true);
  await until(() => sockets[0]?.closed);
});

it('fails a body that is cut, and closes the connection of one that is cancelled', async () => {
  const { server, sockets, get } = await start((_, response) => response.write('part'));
  const cut = await get();
  server.closeAllConnections();
  await expect(cut.text()).rejects.toThrow('terminated');
  await (await get()).body?.cancel();
  await until(() => sockets[1]?.closed);
});
