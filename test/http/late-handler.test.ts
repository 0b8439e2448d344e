import { afterEach, expect, it } from 'vitest';
import type { HttpRequest, RequestHandler } from '../../src/http/connection.ts';
import { LateHandler } from '../../src/http/late-handler.ts';
import type { Listener } from '../../src/http/listen/listener.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { get, handlerOf, RawClient, raw } from '../support/http/fixture.ts';

let listener: Listener | null = null;
afterEach(() => listener?.stop(0));

it('requests wait for the handler; those whose client has left are dropped', async () => {
  const late = new LateHandler();
  const arrived = new Map<string | undefined, HttpRequest>();
  const handle: RequestHandler = (request, response, connection) => {
    arrived.set(request.url, request);
    late.handle(request, response, connection);
  };
  listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handle });
  const patient = raw(listener, get('/health'));
  const impatient = new RawClient(listener).send(get('/health?left'));
  await expect.poll(() => arrived.size).toBe(2);
  impatient.socket.resetAndDestroy();
  await expect.poll(() => arrived.get('/health?left')?.destroyed).toBe(true);

  const served: (string | undefined)[] = [];
  const handler = handlerOf();
  late.become((request, response, connection) => {
    served.push(request.url);
    handler(request, response, connection);
  });
  expect((await patient).body).toBe('OK');
  expect(served).toEqual(['/health']);
  expect((await raw(listener, get('/health'))).body).toBe('OK');
});
