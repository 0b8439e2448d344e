import type { ServerResponse } from 'node:http';
import { afterEach, describe, expect, it } from 'vitest';
import { CertificateCache } from '../../../src/verifier/collateral/certificate-cache.ts';
import { code, fakes, NOW, site } from '../../support/publishing-site.ts';
import { startFakeServer } from '../../support/http-fake.ts';

afterEach(async () => {
  await Promise.all(fakes.splice(0).map((fake) => fake.close()));
});

/** Imitates AMD's service: answers `/slow…` when told to, and knows no chip. */
async function keyService(peerShare = 0.25) {
  const fake = await startFakeServer();
  fakes.push(fake);
  const waiting: ServerResponse[] = [];
  fake.respond = ({ url = '' }, response) =>
    void (url.startsWith('/slow') ? waiting.push(response) : response.writeHead(404).end());
  const state = { now: NOW };
  const fetcher = new CertificateCache({ hosts: [], clock: () => state.now, peerShare });
  const ask = (path: string, sender: string | null): Promise<string> =>
    code(fetcher.fetch(`${fake.url}${path}`, 'amd-vcek', sender));
  const reason = (path: string, sender: string | null): Promise<string> =>
    fetcher.fetch(`${fake.url}${path}`, 'amd-vcek', sender).then(
      () => '',
      (error: Error) => error.message,
    );
  const answerAll = (): void => waiting.splice(0).forEach((response) => response.writeHead(404).end());
  return { fake, waiting, state, ask, reason, answerAll };
}

describe('lookups for the evidence of strangers', () => {
  it('of one that take long leave room for those of another, and however many there are, for what the process wants to know itself', async () => {
    const { fake, waiting, ask, reason, answerAll } = await keyService();
    const slow = ['a', 'b', 'c'].flatMap((sender) =>
      Array.from({ length: 8 }, (_, i) => ask(`/slow/${sender}${i}`, sender)),
    );
    const [first] = slow;
    expect(await reason('/slow/more', 'a')).toContain('fetched already');
    await expect.poll(() => waiting.length).toBe(24);
    expect(await reason('/x', null)).toContain(`${fake.url}/x`);
    answerAll();
    expect(await first).toBe('COLLATERAL_UNAVAILABLE');
    await Promise.all(slow);
    const again = Array.from({ length: 8 }, (_, i) => ask(`/slow/${i}`, 'a'));
    expect(await reason('/slow/more', 'a')).toContain('fetched already');
    expect(await reason('/x', 'b')).toContain(`${fake.url}/x`);
    await expect.poll(() => waiting.length).toBe(8);
    answerAll();
    await Promise.all(again);
  });

  it('are all of one address where that is configured to stand for many', async () => {
    const { fake, waiting, ask, reason, answerAll } = await keyService(1);
    const slow = Array.from({ length: 24 }, (_, i) => ask(`/slow/${i}`, 'balancer'));
    expect(await reason('/x', 'balancer')).toContain('fetched already');
    expect(await reason('/x', null)).toContain(`${fake.url}/x`);
    await expect.poll(() => waiting.length).toBe(24);
    answerAll();
    await Promise.all(slow);
  });

  it('are few enough that no service turns our address away because of one of them', async () => {
    const { fake, state, ask, reason } = await keyService();
    for (let i = 0; i < 100; i++) await ask(`/${i}`, 'a');
    expect(fake.asked).toHaveLength(64);
    expect(await reason('/x', 'a')).toContain('lately');
    expect(await reason('/x', 'b')).toContain(`${fake.url}/x`);
    state.now += 10;
    for (let i = 0; i < 10; i++) await ask(`/later/${i}`, 'a');
    expect(fake.asked).toHaveLength(64 + 1 + 2);
  });

  it("of what verified before are nobody's: it is renewed although strangers have taken all they may", async () => {
    const { fake, fetcher, state, verify, answers, at } = await site();
    await verify();
    const waiting: ServerResponse[] = [];
    const slow = ['a', 'b', 'c'].flatMap((sender) =>
      Array.from({ length: 8 }, (_, i) => {
        answers.set(`/slow/${sender}${i}`, (response) => waiting.push(response));
        return code(fetcher.fetch(at(`/slow/${sender}${i}`), 'crl', sender));
      }),
    );
    state.now += 3_600;
    answers.set('/ca.crl', 500);
    await expect(fetcher.fetch(at('/new.crl'), 'crl', 'd')).rejects.toThrow('fetched already');
    await expect(fetcher.fetch(at('/ca.crl'), 'crl', 'd')).resolves.toBeInstanceOf(Uint8Array);
    expect(fake.asked.filter((url) => url === '/ca.crl')).toHaveLength(2);
    await expect.poll(() => waiting.length).toBe(24);
    for (const response of waiting) response.writeHead(404).end();
    await Promise.all(slow);
  });
});
