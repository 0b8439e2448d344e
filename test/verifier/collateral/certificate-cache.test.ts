import type { ServerResponse } from 'node:http';
import { gzipSync } from 'node:zlib';
import { afterEach, describe, expect, it } from 'vitest';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { crl, testKey } from '../../support/mini-ca.ts';
import { startFakeServer, trickle } from '../../support/http-fake.ts';
import { type Answer, code, fakes, HOUR, NOW, site } from '../../support/publishing-site.ts';

afterEach(() => fakes.splice(0).forEach((fake) => fake.close()));

/** A few KiB that decompress to more than any answer may have. */
const BOMB = gzipSync(Buffer.alloc(8 << 20));

describe('published certificates', () => {
  it('lead an attestation key to its root, each fetched once', async () => {
    const { fake, verify } = await site();
    await verify();
    expect(fake.asked.toSorted()).toEqual(['/ca.crl', '/ca.der', '/root.crl']);
    await Promise.all([verify(), verify()]);
    expect(fake.asked).toHaveLength(3);
  });

  it('are asked for once by many at the same time', async () => {
    const { fake, fetcher, at } = await site();
    await Promise.all(Array.from({ length: 24 }, () => fetcher.fetch(at('/ca.der'), 'certificate')));
    expect(fake.asked).toEqual(['/ca.der']);
  });

  it.each<[string, string, Answer]>([
    ['404', 'COLLATERAL_UNAVAILABLE', 404],
    ['500', 'COLLATERAL_UNAVAILABLE', 500],
    ['a redirect to what is wanted', 'COLLATERAL_UNAVAILABLE', 302],
    ['nothing in time', 'COLLATERAL_UNAVAILABLE', () => undefined],
    [
      'half an answer',
      'COLLATERAL_UNAVAILABLE',
      (response: ServerResponse) => (
        response.writeHead(200, { 'content-length': '100' }).write('x'),
        setTimeout(() => response.destroy(), 10)
      ),
    ],
    ['drop by drop', 'COLLATERAL_UNAVAILABLE', trickle],
    [
      'headers without end',
      'COLLATERAL_UNAVAILABLE',
      (response: ServerResponse) =>
        response
          .on('error', () => undefined)
          .writeHead(200, { 'x-padding': 'A'.repeat(1 << 20) })
          .end(),
    ],
    [
      'something small that unpacks to something large',
      'COLLATERAL_ANSWER_INVALID',
      (response: ServerResponse) => response.writeHead(200, { 'content-encoding': 'gzip' }).end(BOMB),
    ],
    ['no certificate', 'COLLATERAL_ANSWER_INVALID', Buffer.from('<html>')],
    ['more than 64 KiB', 'COLLATERAL_ANSWER_INVALID', Buffer.alloc(64 * 1024 + 1)],
  ])('are an error of the service when it answers with %s', async (name, expected, answer) => {
    const { fake, fetcher, answers, at, ca } = await site(NOW + 10 * HOUR, {
      requestMs: name === 'nothing in time' || name === 'drop by drop' ? 1_000 : 10_000,
    });
    answers.set('/ca.der', answer);
    expect(await code(fetcher.fetch(at('/ca.der'), 'certificate'))).toBe(expected);
    expect(fake.asked).toEqual(['/ca.der']);
    answers.set('/ca.der', ca.der);
    expect(await code(fetcher.fetch(at('/ca.der'), 'certificate'))).toBe('ok');
  });

  it('come from no host that was not configured', async () => {
    const { fetcher, verify } = await site();
    const other = await site();
    expect([
      fetcher.allows(other.at('/ca.der')),
      await code(fetcher.fetch(other.at('/ca.der'), 'certificate')),
    ]).toEqual([false, 'COLLATERAL_UNAVAILABLE']);
    expect(other.fake.asked).toEqual([]);
    await verify();
  });

  it('keep verifying from what verified before while the host is away, until the list ends', async () => {
    const { fake, state, timing, verify } = await site();
    await verify();
    const respond = fake.respond;
    fake.respond = (_request, response) => void response.destroy();
    for (const hours of [2, 5, 9]) {
      state.now = NOW + hours * HOUR;
      timing.at += 120_000;
      expect(await code(verify())).toBe('ok');
    }
    expect(fake.asked.length).toBeGreaterThan(3);
    state.now = NOW + 10 * HOUR;
    expect(await code(verify())).toBe('COLLATERAL_UNAVAILABLE');
    fake.respond = respond;
    timing.at += 120_000;
    // It is still the same list, which has expired.
    expect(await code(verify())).toBe('COLLATERAL_REJECTED');
  });

  it('are renewed within the hour, so that revocations arrive', async () => {
    const { fake, state, answers, verify, list } = await site();
    await verify();
    answers.set('/ca.crl', list(NOW + 20 * HOUR, [3]));
    expect(await code(verify())).toBe('ok');
    state.now += HOUR;
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    // They are also kept when the host is unavailable.
    fake.respond = (_request, response) => void response.destroy();
    for (const seconds of [30, 61, HOUR, 3 * HOUR]) {
      state.now = NOW + HOUR + seconds;
      expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    }
  });

  it('are not taken back by an older list', async () => {
    const { state, answers, verify, listAt } = await site();
    answers.set('/ca.crl', listAt(NOW - 10, [3]));
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    answers.set('/ca.crl', listAt(NOW - 20, []));
    for (let hour = 1; hour < 5; hour++) {
      state.now = NOW + hour * HOUR;
      expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
    }
  });

  it('are renewed in time although somebody with a forged certificate keeps naming them', async () => {
    const { state, answers, verify, forge, list } = await site();
    await verify();
    for (let minutes = 0; minutes < 60; minutes++) {
      state.now += 60;
      expect(await code(forge())).toBe('CERTIFICATE_SIGNATURE_INVALID');
    }
    answers.set('/ca.crl', list(NOW + 20 * HOUR, [3]));
    state.now += HOUR;
    expect(await code(forge())).toBe('CERTIFICATE_SIGNATURE_INVALID');
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
  });

  it('are not replaced by what does not verify', async () => {
    const { state, answers, verify, list } = await site();
    await verify();
    state.now += HOUR;
    answers.set(
      '/ca.crl',
      crl({ issuer: { subject: 'ca', key: testKey('somebody else') }, nextUpdate: NOW + 20 * HOUR }),
    );
    expect(await code(verify())).toBe('CRL_SIGNATURE_INVALID');
    expect(await code(verify())).toBe('ok');
    answers.set('/ca.crl', list(NOW + 20 * HOUR));
    state.now += 60;
    expect(await code(verify())).toBe('ok');
    state.now = NOW + 15 * HOUR;
    expect(await code(verify())).toBe('ok');
  });

  it('are not kept for long when nothing is known of them', async () => {
    const { fake, fetcher, state, at } = await site();
    await fetcher.fetch(at('/ca.der'), 'certificate');
    await fetcher.fetch(at('/ca.der'), 'certificate');
    expect(fake.asked).toHaveLength(1);
    state.now += 60;
    await fetcher.fetch(at('/ca.der'), 'certificate');
    expect(fake.asked).toHaveLength(2);
  });

  it('are used while the host is away as long as they are valid, however long that is', async () => {
    const { fake, state, timing, verify } = await site(NOW + 365 * 24 * HOUR);
    await verify();
    fake.respond = (_request, response) => void response.destroy();
    state.now = NOW + 364 * 24 * HOUR;
    timing.at += 120_000;
    expect(await code(verify())).toBe('ok');
  });

  it('are renewed although the clock was ahead once', async () => {
    const { state, answers, verify, list } = await site();
    state.now = NOW + 9 * HOUR;
    await verify();
    answers.set('/ca.crl', list(NOW + 20 * HOUR, [3]));
    state.now = NOW;
    expect(await code(verify())).toBe('CERTIFICATE_REVOKED');
  });

  it('are counted by kind: asked for, not delivered, there already, old, and of hosts that are not configured', async () => {
    const { fake, fetcher, state, timing, answers, verify, counted, at } = await site();
    await verify();
    expect(counted()).toEqual({ 'fetches_total certificate': 1, 'fetches_total crl': 2 });
    await verify();
    expect(counted()).toEqual({
      'fetches_total certificate': 1,
      'fetches_total crl': 2,
      'cached_total certificate': 1,
      'cached_total crl': 2,
    });
    state.now += HOUR;
    answers.set(
      '/ca.crl',
      crl({ issuer: { subject: 'ca', key: testKey('somebody else') }, nextUpdate: NOW + 20 * HOUR }),
    );
    expect(await code(verify())).toBe('CRL_SIGNATURE_INVALID');
    fake.respond = (_request, response) => void response.destroy();
    state.now += 61;
    expect(await code(verify())).toBe('ok');
    await fetcher.fetch(at('/vcek/v1/Milan/cert_chain'), 'amd-chain').catch(() => undefined);
    timing.at = 120_000;
    expect(fetcher.allows('http://elsewhere.invalid/ca.der')).toBe(false);
    expect(counted()).toEqual({
      'fetches_total certificate': 1,
      'fetches_total crl': 5,
      'fetches_total amd-chain': 1,
      'fetch_failures_total crl COLLATERAL_REJECTED': 1,
      'fetch_failures_total crl COLLATERAL_UNAVAILABLE': 1,
      'fetch_failures_total amd-chain COLLATERAL_UNAVAILABLE': 1,
      'cached_total certificate': 3,
      'cached_total crl': 3,
      'stale_total crl': 1,
      refused_total: 1,
    });
  });

  it("include the answers of a key service, whose address is the operator's", async () => {
    const { fetcher, answers, ca, root } = await site();
    const service = await startFakeServer();
    fakes.push(service);
    service.respond = ({ url = '' }, response) =>
      void response.end(url.endsWith('cert_chain') ? certificatePem(ca.der) + certificatePem(root.der) : ca.der);
    answers.clear();
    expect(await code(fetcher.fetch(`${service.url}/vcek/v1/Milan/cert_chain`, 'amd-chain'))).toBe('ok');
    expect(await code(fetcher.fetch(`${service.url}/vcek/v1/Milan/00?blSPL=1`, 'amd-vcek'))).toBe('ok');
    expect(await code(fetcher.fetch(`${service.url}/vcek/v1/Milan/01`, 'amd-chain'))).toBe('COLLATERAL_ANSWER_INVALID');
  });
});
