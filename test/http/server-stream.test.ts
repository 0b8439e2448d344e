import { setTimeout as sleep } from 'node:timers/promises';
import { Code, createClient } from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Health, HealthCheckResponse_ServingStatus as Status } from '../../gen/grpc/health/v1/health_pb.ts';
import { loadConnectLibrary } from '../../src/http/connect/handler.ts';
import type { HandlerOptions } from '../../src/http/handler-options.ts';
import { listenTls } from '../../src/http/listen/tls.ts';
import { createRequestHandler } from '../../src/http/request-handler.ts';
import { bindStream } from '../support/http/bindings.ts';
import { serverIdentity } from '../support/http/certificates.ts';
import { baseUrlOf, fixture } from '../support/http/fixture.ts';

async function serve(more: Partial<HandlerOptions> = {}, sessionTimeout = 60_000) {
  await loadConnectLibrary();
  const listener = await listenTls(
    { host: '127.0.0.1', port: 0 },
    { ...serverIdentity, askForCertificate: false },
    { handler: createRequestHandler({ ...fixture().options, ...more }), limits: { sessionTimeout } },
  );
  onTestFinished(() => listener.stop(0));
  const baseUrl = baseUrlOf(listener, 'https');
  const client = createClient(Health, createGrpcTransport({ baseUrl, nodeOptions: { rejectUnauthorized: false } }));
  const watch = (...call: Parameters<typeof client.watch>): (() => Promise<Status | undefined>) => {
    const answers = client.watch(...call)[Symbol.asyncIterator]();
    return async () => (await answers.next()).value?.status;
  };
  return { listener, client, watch };
}

describe('health Watch', () => {
  it('reports changes after the time limits of calls and idle connections have passed', async () => {
    let serving = true;
    const { watch } = await serve({ serving: () => serving, limits: { callMs: 500, bodyMs: 500 } }, 700);
    const next = watch({});
    expect(await next()).toBe(Status.SERVING);
    await sleep(2200);
    serving = false;
    expect(await next()).toBe(Status.NOT_SERVING);
    // Behind a balancer, the next connection may lead to a healthy replica.
    await expect(next()).rejects.toMatchObject({ code: Code.Unavailable });
  });

  it('reports a recovery', async () => {
    let checks = 0;
    const next = (await serve({ serving: () => checks++ > 0 })).watch({});
    expect([await next(), await next()]).toEqual([Status.NOT_SERVING, Status.SERVING]);
  });

  it.each(['drain', 'stop'])('says NOT_SERVING and ends with UNAVAILABLE on %s', async (how) => {
    const { listener, watch } = await serve();
    const next = watch({});
    await next();
    const ended = how === 'stop' ? listener.stop(600_000) : listener.sendClientsAway(true);
    expect(await next()).toBe(Status.NOT_SERVING);
    await expect(next()).rejects.toMatchObject({ code: Code.Unavailable });
    await ended;
  });

  it("sends no NOT_SERVING when the caller's own deadline ends it", async () => {
    const { client } = await serve();
    // Only the server knows this deadline, so the client reads all that it sends.
    const seen: Status[] = [];
    const watching = async (): Promise<void> => {
      for await (const { status } of client.watch({}, { headers: { 'grpc-timeout': '1S' } })) seen.push(status);
    };
    await expect(watching()).rejects.toMatchObject({ code: Code.DeadlineExceeded });
    expect(seen).toEqual([Status.SERVING]);
  });

  it('stays open for an unknown service until the deadline', async () => {
    const next = (await serve()).watch({ service: 'other' }, { timeoutMs: 1500 });
    expect(await next()).toBe(Status.SERVICE_UNKNOWN);
    await expect(next()).rejects.toMatchObject({ code: Code.DeadlineExceeded });
  });

  it('is limited for each peer, apart from unary calls, and frees the share of a cancelled stream', async () => {
    const { client, watch } = await serve({ limits: { concurrentCalls: 4 } });
    const first = new AbortController();
    await watch({}, { signal: first.signal })();
    await expect(watch({})()).rejects.toMatchObject({ code: Code.Unimplemented });
    expect((await client.check({})).status).toBe(Status.SERVING);
    first.abort();
    await expect.poll(() => watch({})(), { timeout: 10_000 }).toBe(Status.SERVING);
  });
});

describe('a registered stream', () => {
  const streams = [
    bindStream(Health.method.watch, async function* (_, { requestHeader }) {
      yield { status: requestHeader.has('x-status') ? Status.SERVICE_UNKNOWN : Status.UNKNOWN };
      throw new Error('a private cause');
    }),
  ];

  it('sees request headers, and hides the causes of its errors', async () => {
    const next = (await serve({ streams })).watch({}, { headers: { 'x-status': '3' } });
    expect(await next()).toBe(3);
    await expect(next()).rejects.toMatchObject({
      code: Code.Internal,
      message: expect.not.stringContaining('private'),
    });
  });

  it('obeys the access table', async () => {
    const access = new Map([['grpc.health.v1.Health/Watch', { kind: 'attested', refusal: 'no evidence' } as const]]);
    await expect((await serve({ streams, access })).watch({})()).rejects.toThrow('no evidence');
  });
});
