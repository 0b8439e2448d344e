import { join } from 'node:path';
import { expect, it } from 'vitest';
import { collateralKey, type QuoteCollateral } from '../../../src/attestation/collateral.ts';
import { collateralJson } from '../../../src/attestation/dcap/collateral-format.ts';
import { type RecordedAnswer, recordingJson } from '../../../src/attestation/recording.ts';
import { runCollateralFetch } from '../../../src/cli/collateral/fetch.ts';
import { importIntoCache } from '../../support/collateral-import.ts';
import { createDevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import {
  directory,
  file,
  FMSPC,
  io,
  NO_OPTIONS,
  pccs,
  places,
  root,
  useFixture,
} from '../../support/cli/collateral-fixture.ts';
import { SEED } from '../../support/development-kms.ts';
import {
  datedCollateral,
  DAY,
  NOW,
  signedByAnother,
  signedCollateral,
  WANTED,
} from '../../support/signed-collateral.ts';

useFixture();

/** Runs a command with the clock and the data of three days, of which the second is 400 days before the first. */
async function keepsNewer(run: (world: ReturnType<typeof io>) => Promise<number>): Promise<void> {
  const outcomes = [];
  for (const world of [io(NOW), io(NOW - 400 * DAY), io(NOW + 400 * DAY)])
    outcomes.push([await run(world), ...world.errors]);
  expect(outcomes).toEqual([[0], [1, expect.stringContaining('newer')], [0]]);
}

it.each(['out', 'cacheDir', 'recording'])('fetch keeps newer collateral in %s when the clock is set back', (place) =>
  keepsNewer(async (world) => {
    const wanted = { fmspc: FMSPC, ca: 'platform', places: places(await pccs(signedCollateral(world.now()))) };
    return runCollateralFetch({ ...NO_OPTIONS, ...wanted, roots: [root], [place]: join(directory, 'kept') }, world);
  }),
);

it('import keeps the lists of a set whose signer is revoked, until a successor signs', async () => {
  const revoked = datedCollateral(NOW, {}, 'tcb-signer');
  file(`${collateralKey(WANTED)}.json`, collateralJson(revoked));
  const imported = (set: QuoteCollateral) =>
    importIntoCache(
      { file: file('new.json', collateralJson(set)), cacheDir: directory, roots: [root], certificateHosts: [] },
      io(NOW),
    );
  expect([await imported(datedCollateral(NOW - DAY)), await imported(signedByAnother(revoked))]).toEqual([1, 0]);
});

const gpusAt = (now: number) => createDevelopmentGpus({ seed: SEED, count: 1, clock: () => now });
const ofGoogle = (now: number): readonly RecordedAnswer[] =>
  vendorAnswers(SEED, { now, publishedAt: 'http://google.invalid' }).filter(({ url }) => url.includes('google'));

it.each([
  ['revocation lists', ofGoogle, [developmentRoots(SEED).gcpTpm]],
  [
    'responses about GPUs',
    (now: number) => gpusAt(now).recording(),
    [gpusAt(NOW).roots.device, gpusAt(NOW).roots.reference],
  ],
])('import keeps newer %s when the clock is set back', (_, answersAt, anchors) =>
  keepsNewer((world) => {
    const roots = anchors.map((der, i) => file(`${i}.der`, der));
    const options = { roots, cacheDir: join(directory, 'cache'), certificateHosts: ['google.invalid'] };
    return importIntoCache({ ...options, file: file('new.json', recordingJson(answersAt(world.now()))) }, world);
  }),
);
