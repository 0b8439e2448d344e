import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createCollateralSources, type SourcePlaces } from '../../../src/app/collateral-sources.ts';
import { collateralKey } from '../../../src/attestation/collateral.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { MAX_CHAINS_OF_HOST } from '../../../src/attestation/dcap/missing-chain.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { type DstackError, messageChain } from '../../../src/lib/errors/base.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { PckDirectory } from '../../../src/verifier/collateral/pck-directory.ts';
import { createThreadedVerifier } from '../../../src/verifier/pool/threaded-verifier.ts';
import { pccsOf, tdxHost, withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { startFakeServer } from '../../support/http-fake.ts';
import { NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const [host, neighbour, unknown] = [tdxHost(5), tdxHost(6), tdxHost(7)];
const newDirectory = (): string => mkdtempSync(join(tmpdir(), 'pck-cache-'));
const WITH_CHAIN = collateralJson({ ...signedCollateral(), pckCertificateChain: host.chain });

async function pccs(...served: Parameters<typeof pccsOf>) {
  const server = await startFakeServer();
  onTestFinished(() => server.close());
  server.respond = pccsOf(...served);
  return Object.assign(server, { lookups: () => server.asked.filter((url) => url.includes('/pckcert?')).length });
}

/** Sources and threads as a KMS has them. */
async function service(places: Partial<SourcePlaces>, directory: string | null = null, tdx = pki.root) {
  const time = { now: NOW };
  const context = { roots: { ...vendorRoots(), tdx }, clock: () => time.now, log: SILENT };
  const collateralCache = { directory, maxAgeSeconds: null, refreshSeconds: 21_600 };
  const sources = createCollateralSources(
    { collateralFile: null, pccsUrls: [], certificateHosts: [], collateralCache, ...places },
    context,
  );
  await sources.start();
  const verifier = createThreadedVerifier({ ...context, collateral: sources.collateral });
  const close = async (): Promise<void> => void (await Promise.all([verifier.close(), sources.close()]));
  onTestFinished(close);
  const verify = (quote: Uint8Array, sender = 'a guest'): Promise<string> =>
    verifier
      .verify({
        evidence: { kind: 'legacy-tdx', quote, eventLog: '[]' },
        reportData: new Uint8Array(64),
        sender,
      })
      .then(
        ({ tcbStatus }) => tcbStatus,
        (error: DstackError) => `${error.code}: ${messageChain(error)}`,
      );
  return { verify, close, time };
}

it('asks once for each host, and needs no network after a restart', async () => {
  const [server, directory] = [await pccs([host, neighbour]), newDirectory()];
  const first = await service({ pccsUrls: [server.url] }, directory);
  for (const { quote } of [host, neighbour, host, neighbour])
    expect(await first.verify(withoutChain(quote))).toBe('UpToDate');
  expect(server.lookups()).toBe(2);
  await first.close();
  server.close();
  const second = await service({ pccsUrls: [server.url] }, directory);
  for (const { quote } of [host, neighbour]) expect(await second.verify(withoutChain(quote))).toBe('UpToDate');
});

it.each([
  ['present', host, 0],
  ['earlier', neighbour, 1],
])(
  'asks the service only if the chain on disk is not of the present key of its host: %s',
  async (_, { chain }, lookups) => {
    const [server, directory] = [await pccs([host]), newDirectory()];
    await new PckDirectory(directory).write({ qeId: host.qeId, pem: chain });
    const { verify } = await service({ pccsUrls: [server.url] }, directory);
    expect([await verify(withoutChain(host.quote)), server.lookups()]).toEqual(['UpToDate', lookups]);
  },
);

it('keeps no certificate of another machine, and asks the next service', async () => {
  const [wrong, right, directory] = [
    await pccs([{ ...host, leaf: neighbour.leaf }]),
    await pccs([host]),
    newDirectory(),
  ];
  const misled = await service({ pccsUrls: [wrong.url] }, directory);
  expect(await misled.verify(withoutChain(host.quote))).toMatch(/^COLLATERAL_REJECTED: .*of another machine/);
  await misled.close();
  expect(readdirSync(directory)).toEqual([]);
  const { verify } = await service({ pccsUrls: [wrong.url, right.url] });
  expect(await verify(withoutChain(host.quote))).toBe('UpToDate');
});

it('repeats a failed request only after a rest, which holds for that request alone', async () => {
  const server = await pccs([]);
  const { verify, time } = await service({ pccsUrls: [server.url] });
  const [quote, other] = [withoutChain(host.quote), withoutChain(unknown.quote)];
  for (const refusal of await Promise.all([verify(quote), verify(quote), verify(other)]))
    expect(refusal).toContain('has none for its host');
  server.respond = pccsOf([host, unknown]);
  expect([await verify(quote), server.lookups()]).toEqual([expect.stringContaining('has none'), 2]);
  expect(await verify(withoutChain(unknown.quote))).toBe('UpToDate');
  time.now += 15;
  expect(await verify(quote)).toBe('UpToDate');
});

it("stops asking for a sender whose lookups fail, but serves other senders and that sender's known hosts", async () => {
  const server = await pccs([host, neighbour]);
  const { verify } = await service({ pccsUrls: [server.url] });
  expect(await verify(withoutChain(host.quote), 'busy')).toBe('UpToDate');
  for (let i = 0; i < 70; i++) await verify(withoutChain(unknown.quote), 'busy');
  expect(server.lookups()).toBe(1 + 64);
  expect(await verify(withoutChain(unknown.quote), 'busy')).toContain('too many');
  expect(await verify(withoutChain(host.quote), 'busy')).toBe('UpToDate');
  expect(await verify(withoutChain(neighbour.quote), 'another')).toBe('UpToDate');
});

it('serves every host from a directory in which 0.2.0 stored the chain of one', async () => {
  const [directory, server] = [newDirectory(), await pccs([])];
  writeFileSync(join(directory, `${collateralKey(WANTED)}.json`), WITH_CHAIN);
  const { verify } = await service({ pccsUrls: [server.url] }, directory);
  expect([await verify(neighbour.quote), await verify(host.quote), server.asked]).toEqual(['UpToDate', 'UpToDate', []]);
});

it('applies the chain of a collateral file to its own machine alone', async () => {
  const collateralFile = join(newDirectory(), 'collateral.json');
  writeFileSync(collateralFile, WITH_CHAIN);
  const { verify } = await service({ collateralFile });
  expect([await verify(withoutChain(host.quote)), await verify(neighbour.quote)]).toEqual(['UpToDate', 'UpToDate']);
  expect(await verify(withoutChain(neighbour.quote))).toMatch(/^COLLATERAL_REJECTED: .*of another machine/);
});

it("bounds the files of one host, and leaves another's alone", async () => {
  const path = newDirectory();
  const directory = new PckDirectory(path);
  await directory.write({ qeId: neighbour.qeId, pem: neighbour.chain });
  for (let i = 0; i < MAX_CHAINS_OF_HOST + 3; i++) await directory.write({ qeId: host.qeId, pem: `chain ${i}` });
  const texts = readdirSync(join(path, 'pck')).map((name) => readFileSync(join(path, 'pck', name), 'utf8'));
  expect([texts.length, texts.includes(neighbour.chain)]).toEqual([MAX_CHAINS_OF_HOST + 1, true]);
});

it('takes the certificate of a host from a service only under a trusted root', async () => {
  const [server, directory] = [await pccs([host]), newDirectory()];
  const { verify, close } = await service({ pccsUrls: [server.url] }, directory, vendorRoots().tdx);
  expect(await verify(withoutChain(host.quote))).toMatch(/^COLLATERAL_REJECTED: .*the PCK certificate does not verify/);
  await close();
  expect(readdirSync(directory)).toEqual([]);
});
