// The SDK reports an overdue renewal to `onError` before the certificate expires.
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { type DstackError, mutualTls } from '../../sdk/typescript/src/index.ts';
import { IdentityFleet } from '../support/identity-fleet.ts';
import { application, frame, newSvid, PAYMENTS, serveOnSocket } from '../support/sdk/svid-agent.ts';
import { until } from '../support/sdk/tls-protocols.ts';

const MINUTE = 60_000;

describe.concurrent('under a real agent', { timeout: 120_000 }, () => {
  const LIFETIME = 20;

  it.for([
    ['the KMS is down', 'NOT_READY', /KMS/],
    ['the version is revoked', 'MEASUREMENT_NOT_FOUND', /no identity issued/],
  ] as const)('the first report comes before the end if %s', async ([fault, code, reason], context) => {
    const fleet = new IdentityFleet();
    context.onTestFinished(() => fleet.stop());
    await fleet.start(LIFETIME);
    const { app, identitySock } = await fleet.add('payments');
    const reports: { error: DstackError; ready: boolean }[] = [];
    const tls = await mutualTls({
      endpoint: identitySock,
      onError: (error) => reports.push({ error, ready: tls.ready }),
    });
    context.onTestFinished(() => tls.close());
    if (fault === 'the KMS is down') await fleet.stopKms();
    else fleet.revoke(app);
    await vi.waitUntil(() => reports.length > 0, { timeout: 60_000 });
    expect(reports[0]).toMatchObject({
      ready: true,
      error: { code: 'RENEWAL_OVERDUE', message: expect.stringMatching(reason), cause: { code } },
    });
  });
});

describe('as time passes', () => {
  afterEach(() => void vi.useRealTimers());
  const ownTime = (): unknown => vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'Date'] });

  it('an agent that gives no reason is reported once, with over a third of the time left', async () => {
    ownTime();
    const { tls, errors, agent, svid } = await application(PAYMENTS);
    vi.advanceTimersByTime(10 * MINUTE);
    // The same certificate with another bundle does not put the report off.
    agent.send(svid);
    vi.advanceTimersByTime(3 * MINUTE);
    await until(() => errors.length > 0);
    expect(errors).toMatchObject([{ code: 'RENEWAL_OVERDUE', message: expect.stringContaining('KMS') }]);
    expect(tls.ready).toBe(true);
  });

  it('the reason of the agent is passed on after the end too', async () => {
    ownTime();
    const { errors, agent } = await application(PAYMENTS);
    vi.advanceTimersByTime(13 * MINUTE);
    await until(() => errors.length > 0);
    vi.advanceTimersByTime(47 * MINUTE);
    agent.refuse('unavailable');
    await until(() => errors.length > 2 || void vi.advanceTimersByTime(100));
    expect(errors.map(({ code }) => code)).toEqual(['RENEWAL_OVERDUE', 'NOT_READY', 'NOT_READY']);
    expect(errors[2]?.message).toContain('it is unavailable');
  });

  it('an SVID that the agent still offers at its end is no reason to blame the clocks', async () => {
    ownTime();
    const { fields } = newSvid(PAYMENTS);
    const endpoint = await serveOnSocket(({ headers }, response) => {
      response.writeHead(200, { 'content-type': 'application/connect+json' });
      if (headers['dstack-require-renewed'] === undefined) response.write(frame({ svids: [fields] }));
      else response.end(frame({ error: { code: 'unavailable', message: 'the KMS is down' } }, 2));
    });
    const messages: string[] = [];
    const tls = await mutualTls({ endpoint, onError: ({ message }) => messages.push(message) });
    onTestFinished(() => tls.close());
    vi.advanceTimersByTime(13 * MINUTE);
    await until(() => messages.length > 0);
    vi.advanceTimersByTime(47 * MINUTE);
    await until(() => messages.length > 2 || void vi.advanceTimersByTime(100));
    expect(messages.filter((message) => !message.endsWith('the KMS is down'))).toEqual([]);
  });

  it('a stream that hangs is opened again, and nothing is reported', async () => {
    ownTime();
    let streams = 0;
    const endpoint = await serveOnSocket((_, response) => {
      streams++;
      const { fields } = newSvid(PAYMENTS);
      response.writeHead(200, { 'content-type': 'application/connect+json' }).write(frame({ svids: [fields] }));
    });
    const onError = vi.fn();
    const tls = await mutualTls({ endpoint, onError });
    onTestFinished(() => tls.close());
    vi.advanceTimersByTime(13 * MINUTE);
    await until(() => streams === 3 || void vi.advanceTimersByTime(100));
    expect(onError).not.toHaveBeenCalled();
  });
});
