// However a revocation of Intel's arrives, nothing that comes before or after it may undo it.
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createCollateralSources, type SourcePlaces } from '../../../src/app/collateral-sources.ts';
import type { CollateralGetter, QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { acceptCollateral } from '../../../src/attestation/dcap/accept-collateral.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { parseTcbInfo } from '../../../src/attestation/dcap/tcb-info.ts';
import { contentsOfFile } from '../../../src/cli/collateral/contents.ts';
import { runCollateralFetch } from '../../../src/cli/collateral/fetch.ts';
import { importIntoCache } from '../../support/collateral-import.ts';
import { directorySources } from '../../../src/cli/collateral/directory-sources.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { createDevelopmentTdxPki, pckCrl, rootCaCrl } from '../../../src/simulator/tdx/tdx-pki.ts';
import {
  directory,
  FMSPC,
  file,
  io,
  NO_OPTIONS,
  pccs,
  places,
  root,
  useFixture,
} from '../../support/cli/collateral-fixture.ts';
import { datedCollateral, DAY, forged, NOW, pki, signedByAnother, WANTED } from '../../support/signed-collateral.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';

useFixture();

const OTHER = { fmspc: 'AAAAAAAAAAAA' };
const OLD = datedCollateral(NOW - 9 * DAY, { tcbEvaluationDataNumber: 1 });
const SIGNER = datedCollateral(NOW - DAY, {}, 'tcb-signer');
const MACHINE = datedCollateral(NOW - DAY, {}, 'pck');
const cache = (): string => join(directory, 'cache');
const wantedBy = (set: QuoteCollateral) => ({ ...WANTED, fmspc: parseTcbInfo(set.tcbInfo).fmspc });

/** Judges the simulated machine by this source's collateral: good, revoked, or an error's text. */
async function verdict(source: CollateralGetter): Promise<string> {
  try {
    const set = acceptCollateral(await source.getCollateral(WANTED), WANTED, { root: pki.root, now: NOW });
    return set.pckCrl.revokedSerials.size > 0 ? 'revoked' : 'good';
  } catch (error) {
    return /is revoked/.test(messageChain(error)) ? 'revoked' : messageChain(error);
  }
}

async function service(served: readonly QuoteCollateral[], more: Partial<SourcePlaces> = {}) {
  const collateralCache = { directory: cache(), refreshSeconds: DAY, maxAgeSeconds: null };
  const pccsUrls = await Promise.all(served.map(pccs));
  const sources = createCollateralSources(
    { collateralFile: null, pccsUrls, collateralCache, certificateHosts: [], ...more },
    { roots: { ...vendorRoots(), tdx: pki.root }, clock: () => NOW, log: SILENT },
  );
  onTestFinished(() => sources.close().catch(() => undefined));
  await sources.start();
  return sources;
}

const imported = (set: QuoteCollateral) =>
  importIntoCache(
    { file: file('new.json', collateralJson(set)), cacheDir: cache(), roots: [root], certificateHosts: [] },
    io(),
  );

async function fetched(set: QuoteCollateral, place = 'cacheDir') {
  const wanted = { fmspc: hex(wantedBy(set).fmspc), ca: 'platform', places: places(await pccs(set)) };
  return runCollateralFetch({ ...NO_OPTIONS, ...wanted, roots: [root], [place]: cache() }, io());
}

async function askedOfService(set: QuoteCollateral): Promise<void> {
  const sources = await service([set]);
  await sources.collateral.getCollateral(wantedBy(set)).catch(() => null);
  await sources.close();
}

describe.each([
  ['a set that revokes its own signer', SIGNER],
  ['the same with expired ratings', { ...datedCollateral(NOW - 40 * DAY), rootCaCrl: SIGNER.rootCaCrl }],
  ["another platform's set that revokes the signer", signedByAnother(datedCollateral(NOW - DAY, OTHER, 'tcb-signer'))],
  ["another platform's set that revokes the machine", datedCollateral(NOW - DAY, OTHER, 'pck')],
  ['a set with forged ratings that revokes the machine', forged(MACHINE)],
])('after %s', (_name, news) => {
  it.each([imported, fetched, askedOfService])(
    'was %o, a service with that cache gains nothing from a stale PCCS',
    async (learn) => {
      await learn(news);
      await imported(OLD);
      await fetched(OLD);
      expect(await verdict((await service([OLD])).collateral)).toBe('revoked');
    },
  );

  it.each([imported, fetched])('was %o, what the cache had is refused, also by a running service', async (learn) => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    onTestFinished(() => void vi.useRealTimers());
    await imported(OLD);
    const { collateral } = await service([OLD]);
    expect(await verdict(collateral)).toBe('good');
    await learn(news);
    expect(await verdict((await directorySources(cache(), [pki.root], io())).collateral)).toBe('revoked');
    vi.advanceTimersByTime(30_000);
    await vi.waitFor(async () => expect(await verdict(collateral)).toBe('revoked'), 10_000);
  });

  it.each(['out', 'recording'])('was fetched, the %s file never accepts the machine again', async (place) => {
    expect(await fetched(OLD, place)).toBe(0);
    await fetched(news, place);
    expect(await fetched(OLD, place)).toBe(1);
    const { sets } = await contentsOfFile(cache(), io());
    const own = sets.filter(([, set]) => set.tcbInfo.includes(FMSPC));
    const verdicts = await Promise.all(own.map(([, set]) => verdict({ getCollateral: async () => set })));
    expect(verdicts).toEqual(place === 'out' && news.tcbInfo.includes(OTHER.fmspc) ? [] : ['revoked']);
  });

  it('was in its collateral_file, a service gains nothing from an older file', async () => {
    const { collateral } = await service([OLD], { collateralFile: file('given.json', collateralJson(news)) });
    file('given.json', collateralJson(OLD));
    expect(await verdict(collateral)).toBe('revoked');
  });
});

it('a second PCCS does not undo what the first has sent', async () => {
  expect(await verdict((await service([SIGNER, OLD])).collateral)).toBe('revoked');
});

it.each(['cacheDir', 'out', 'recording'])(
  'a successor replaces a later edition of the revoked signer in %s',
  async (place) => {
    const inflated = datedCollateral(NOW - 9 * DAY, { tcbEvaluationDataNumber: 99 });
    expect([await fetched(inflated, place), await fetched(signedByAnother(SIGNER), place)]).toEqual([0, 0]);
  },
);

it('lists of a stranger with the same names revoke nothing', async () => {
  const stranger = createDevelopmentTdxPki(new Uint8Array(32));
  const window = { thisUpdate: NOW, nextUpdate: NOW + DAY };
  const lists = { rootCaCrl: rootCaCrl(stranger, 'tcb-signer', window), pckCrl: pckCrl(stranger, 'pck', window) };
  const sources = await service([{ ...OLD, ...lists }, OLD]);
  expect(await verdict(sources.collateral)).toBe('good');
  await sources.close();
  expect(readdirSync(cache()).filter((name) => name.startsWith('revoked-'))).toEqual([]);
});

it('a list that has expired long ago costs later collateral nothing', async () => {
  await imported(datedCollateral(NOW - 90 * DAY, {}, 'pck'));
  expect(await verdict((await service([OLD])).collateral)).toBe('good');
});

it("keeps an issuer's two newest lists, and one serves if the other is damaged", async () => {
  for (const days of [4, 3, 2, 5]) await imported(datedCollateral(NOW - days * DAY, {}, 'tcb-signer'));
  const names = readdirSync(cache()).toSorted();
  expect(names.map((name) => Number(name.split('-')[2]))).toEqual([NOW - 4 * DAY, NOW - 3 * DAY]);
  writeFileSync(join(cache(), names[1] ?? ''), '{');
  expect(await verdict((await directorySources(cache(), [pki.root], io())).collateral)).toContain('are damaged');
  expect(await verdict((await service([OLD])).collateral)).toBe('revoked');
});

it("a renewal is imported, also twice, although its list lags behind another platform's", async () => {
  const renewal = datedCollateral(NOW - 2 * DAY);
  for (const set of [OLD, datedCollateral(NOW, OTHER, 'pck'), renewal, renewal]) expect(await imported(set)).toBe(0);
  expect(await fetched(renewal)).toBe(0);
  expect(await verdict((await directorySources(cache(), [pki.root], io())).collateral)).toBe('revoked');
});

it('a service of another user can read an import, whatever the umask', async () => {
  const umask = process.umask(0o077);
  await imported(MACHINE).finally(() => process.umask(umask));
  expect(readdirSync(cache()).map((name) => statSync(join(cache(), name)).mode & 0o777)).toEqual([0o644, 0o644]);
});

it('an idle service sees a revocation that is in its collateral_file for a while only', async () => {
  const { collateral, time } = await service([OLD], { collateralFile: file('given.json', collateralJson(OLD)) });
  const { signedAt } = time;
  file('given.json', collateralJson(MACHINE));
  await vi.waitFor(() => expect(time.signedAt).toBeGreaterThan(signedAt), 10_000);
  file('given.json', collateralJson(OLD));
  expect(await verdict(collateral)).toBe('revoked');
});
