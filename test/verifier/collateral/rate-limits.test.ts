import { expect, it, onTestFinished, vi } from 'vitest';
import { CertificateCache, type CertificateCacheOptions } from '../../../src/verifier/collateral/certificate-cache.ts';
import { acceptanceOf } from '../../../src/verifier/collateral/collateral-source.ts';
import { createPccs } from '../../../src/verifier/collateral/pccs.ts';
import { pccsAnswer } from '../../support/attestation/pccs-answers.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { certificate, testKey } from '../../support/mini-ca.ts';
import { DAY, NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const vcek = certificate({ subject: 'SEV-VCEK', key: testKey('vcek') }).der;

/** Serves one VCEK in each interval, and 429 otherwise. AMD's interval is ten seconds. */
async function keyService(seconds: number, options: Partial<CertificateCacheOptions> = {}) {
  const server = await startFakeServer();
  onTestFinished(server.close);
  const served: string[] = [];
  let nextAt = 0;
  server.respond = ({ url = '' }, response) => {
    if (performance.now() < nextAt) return void response.writeHead(429, { 'retry-after': String(seconds) }).end();
    nextAt = performance.now() + seconds * 1000;
    served.push(url);
    response.end(vcek);
  };
  const cache = new CertificateCache({ hosts: [], clock: () => NOW, ...options });
  const urlOf = (chip: number): string => `${server.url}/vcek/v1/Genoa/0${chip}`;
  return {
    server,
    served,
    cache,
    urlOf,
    fetch: (chip: number) => cache.fetch(urlOf(chip), 'amd-vcek', `host ${chip}`),
  };
}

it('hosts that boot together all get their VCEK, with few requests', async () => {
  const { server, fetch } = await keyService(1);
  expect(await Promise.all([1, 2, 3, 4, 5].map(fetch))).toEqual([vcek, vcek, vcek, vcek, vcek]);
  // Five at once, then a refusal and a success for each interval. Retrying without a queue takes 15.
  expect(server.asked.length).toBeLessThanOrEqual(12);
});

it('a lookup outlives its caller, and its answer serves the next one', async () => {
  const { served, fetch } = await keyService(3, { waitMs: 1_000, finishLookups: true });
  await vi.waitFor(() => fetch(1), 10_000);
  await expect(fetch(2)).rejects.toMatchObject({ code: 'COLLATERAL_UNAVAILABLE' });
  await vi.waitFor(() => expect(served).toHaveLength(2), 10_000);
  expect([await fetch(2), served.length]).toEqual([vcek, 2]);
});

it('a renewal does not wait while the old answer is valid', async () => {
  let now = NOW;
  const { server, cache, urlOf, fetch } = await keyService(40, { clock: () => now });
  await fetch(1);
  cache.judge(urlOf(1), 'amd-vcek', true);
  now += 8 * DAY;
  expect([await fetch(1), server.asked.length]).toEqual([vcek, 2]);
});

it('a PCCS is waited for as it asks, unless there is another', async () => {
  const collateral = signedCollateral();
  const accept = acceptanceOf({ root: pki.root, clock: () => NOW, maxAgeSeconds: null });
  async function limitedFor(seconds: number): Promise<string> {
    const server = await startFakeServer();
    onTestFinished(server.close);
    let until: number | undefined;
    server.respond = ({ url = '' }, response) => {
      until ??= performance.now() + seconds * 1000;
      if (performance.now() < until) return void response.writeHead(429, { 'retry-after': String(seconds) }).end();
      const { status, headers, body } = pccsAnswer(collateral, url);
      response.writeHead(status, headers).end(body);
    };
    return server.url;
  }
  for (const urls of [[await limitedFor(1)], [await limitedFor(25), await limitedFor(0)]])
    expect((await createPccs({ urls, accept }).fetch(WANTED)).collateral).toEqual(collateral);
});
