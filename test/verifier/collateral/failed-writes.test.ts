import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { collateralKey } from '../../../src/attestation/collateral.ts';
import { pckChainRequestOf } from '../../../src/attestation/dcap/missing-chain.ts';
import { parseQuote } from '../../../src/attestation/tdx/quote.ts';
import { createCertificateStore, PUBLISHED_FILE } from '../../../src/verifier/collateral/certificate-store.ts';
import { StoredRevocations } from '../../../src/verifier/collateral/stored-revocations.ts';
import { CollateralCache } from '../../../src/verifier/collateral/collateral-cache.ts';
import { createCollateralDirectory } from '../../../src/verifier/collateral/collateral-directory.ts';
import { acceptanceOf, checkedSource } from '../../../src/verifier/collateral/collateral-source.ts';
import { PckCache } from '../../../src/verifier/collateral/pck-cache.ts';
import { PckDirectory } from '../../../src/verifier/collateral/pck-directory.ts';
import { tdxHost, withoutChain } from '../../support/attestation/tdx-hosts.ts';
import { site } from '../../support/publishing-site.ts';
import { DAY, NOW, pki, signedCollateral, WANTED } from '../../support/signed-collateral.ts';

const KEY = collateralKey(WANTED);
const clock = (): number => NOW;

/** A cache directory that cannot be written until `repair`, because a file is in its place. */
function brokenDisk() {
  const path = join(mkdtempSync(join(tmpdir(), 'failed-writes-')), 'cache');
  writeFileSync(path, '');
  const failures: unknown[] = [];
  const warn = (error: unknown): void => void failures.push(error);
  const isOfWrite = (error: unknown): boolean => String(error).includes('mkdir');
  const failed = () => vi.waitFor(() => expect(failures.some(isOfWrite)).toBe(true));
  return { path, warn, failed, repair: () => rmSync(path) };
}

async function cacheAfterFailure() {
  const disk = brokenDisk();
  const accept = acceptanceOf({ root: pki.root, clock, maxAgeSeconds: null });
  const directory = createCollateralDirectory(disk.path);
  const cache = new CollateralCache({
    source: checkedSource({ getCollateral: async () => signedCollateral(NOW - DAY) }, accept),
    accept,
    revocations: new StoredRevocations(pki.root, null, () => undefined),
    judgedAt: clock,
    directory,
    clock,
    random: () => 0,
    refreshSeconds: DAY,
    warn: (_message, _key, error) => disk.warn(error),
  });
  await cache.getCollateral(WANTED);
  await disk.failed();
  disk.repair();
  return { cache, directory };
}

it('writes collateral again by a timer, until that succeeds', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const { directory } = await cacheAfterFailure();
  vi.advanceTimersByTime(30_000);
  await vi.waitFor(async () => expect(await directory.read(KEY)).toEqual(signedCollateral(NOW - DAY)));
  await vi.waitFor(() => expect(vi.getTimerCount()).toBe(0));
});

it('does not write it over newer collateral that was imported meanwhile', async () => {
  const { cache, directory } = await cacheAfterFailure();
  await directory.write(KEY, signedCollateral());
  await cache.close();
  expect(await directory.read(KEY)).toEqual(signedCollateral());
});

it('writes certificates and lists again, at the latest when it stops', async () => {
  const { path, warn, failed, repair } = brokenDisk();
  const store = createCertificateStore(path, PUBLISHED_FILE);
  const { fake, fetcher, verify } = await site(undefined, { store, warn });
  onTestFinished(fake.close);
  await verify();
  await failed();
  repair();
  await fetcher.close();
  expect(await store.load()).toHaveLength(3);
});

it('writes PCK certificates again', async () => {
  const { path, warn, failed, repair } = brokenDisk();
  const { quote, chain } = tdxHost(5);
  const directory = new PckDirectory(path);
  const cache = new PckCache({ source: async () => chain, accept: clock, directory, clock, peerShare: 1, warn });
  await cache.get(pckChainRequestOf(parseQuote(withoutChain(quote))));
  await failed();
  repair();
  await cache.close();
  expect(await directory.read()).toMatchObject([{ pem: chain }]);
});
