import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { runCollateralFetch } from '../../../src/cli/collateral/fetch.ts';
import { importIntoCache } from '../../support/collateral-import.ts';
import { runCollateralShow } from '../../../src/cli/collateral/show.ts';
import { pccsOf, tdxHost, withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import {
  directory,
  fakes,
  file,
  io,
  NO_OPTIONS,
  places,
  root,
  useFixture,
} from '../../support/cli/collateral-fixture.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { NOW, signedCollateral } from '../../support/signed-collateral.ts';
import { ONE_CHECK } from '../../support/verifier/one-check.ts';

useFixture();
const [host, neighbour] = [tdxHost(5), tdxHost(6)];

async function verify(quote: Uint8Array, ...source: string[]): Promise<string> {
  const { stdout } = await dstack([
    'verify',
    ...ONE_CHECK,
    file('quote', quote),
    '--root',
    root,
    '--at',
    `${NOW}`,
    '--json',
    ...source,
  ]);
  return (JSON.parse(stdout.toString()) as { accepted: boolean }).accepted ? 'accepted' : stdout.toString();
}

async function pccs(): Promise<string> {
  const fake = await startFakeServer();
  fakes.push(fake);
  fake.respond = pccsOf([host, neighbour]);
  return fake.url;
}

const importing = (path: string, world = io()) =>
  importIntoCache({ file: path, cacheDir: join(directory, 'cache'), roots: [root], certificateHosts: [] }, world);

it('waits for a PCCS that limits the requests for certificates', async () => {
  const fake = await startFakeServer();
  fakes.push(fake);
  fake.respond = (_request, response) => {
    fake.respond = pccsOf([host]);
    response.writeHead(429, { 'retry-after': '1' }).end();
  };
  expect(await verify(withoutChain(host.quote), '--pccs', fake.url)).toBe('accepted');
});

it('verifies a quote without a chain online', async () => {
  expect(await verify(withoutChain(host.quote), '--pccs', await pccs())).toBe('accepted');
});

it('fetches the certificates of hosts whose quotes carry none, for their later quotes too', async () => {
  const [out, recording, cache] = [join(directory, 'out'), join(directory, 'recording'), join(directory, 'cache')];
  const options = { ...NO_OPTIONS, places: places(await pccs()), roots: [root], out, recording };
  for (const { quote } of [neighbour, host])
    expect(await runCollateralFetch({ ...options, evidence: file('evidence', withoutChain(quote)) }, io())).toBe(0);
  expect(await importing(recording)).toBe(0);
  const shown = io();
  expect(await runCollateralShow({ file: null, cacheDir: cache, roots: [root] }, shown)).toBe(0);
  expect(shown.lines).toContain(`PCK certificate of host ${host.qeId}`);
  expect(await verify(withoutChain(host.quote), '--collateral', out)).toBe('accepted');
  for (const source of [recording, cache])
    expect(await verify(withoutChain(neighbour.quote), '--collateral', source)).toBe('accepted');
}, 60_000);

it("imports a file without its machine's chain, and says so", async () => {
  const world = io();
  const path = file('one.json', collateralJson({ ...signedCollateral(), pckCertificateChain: host.chain }));
  expect([await importing(path, world), world.errors]).toEqual([0, [expect.stringContaining('is left out')]]);
  const stored = readdirSync(join(directory, 'cache')).map((name) =>
    readFileSync(join(directory, 'cache', name), 'utf8'),
  );
  expect(stored).toEqual([`${collateralJson(signedCollateral())}\n`]);
});
