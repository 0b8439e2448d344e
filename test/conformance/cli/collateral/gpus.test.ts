import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCollateralFetch } from '../../../../src/cli/collateral/fetch.ts';
import { runCollateralShow } from '../../../../src/cli/collateral/show.ts';
import { recordedGpuAnswers } from '../../../../src/attestation/gpu/recorded-answers.ts';
import { judgeGpus } from '../../../../src/attestation/gpu/verify.ts';
import { h100 } from '../../../support/attestation/gpu-vectors.ts';
import { startNvidiaServices, publishedAbout } from '../../../support/attestation/nvidia-services.ts';
import { directory, fakes, file, io, NO_OPTIONS, places, useFixture } from '../../../support/cli/collateral-fixture.ts';

useFixture();

test('what NVIDIA publishes about a GPU is fetched, shown, and enough for a verdict elsewhere', async () => {
  const { server, services } = await startNvidiaServices(publishedAbout(h100));
  fakes.push(server);
  const recording = join(directory, 'nvidia.json');
  const fetching = io(h100.at);
  const options = { ...NO_OPTIONS, places: { ...places(), gpus: services }, evidence: file('gpus.json', h100.bundle) };
  expect(await runCollateralFetch({ ...options, recording }, fetching)).toBe(1);
  expect(fetching.lines).toHaveLength(5);
  // The services lack what was recorded at another time.
  expect(fetching.errors).toHaveLength(4);

  const showing = io(h100.at);
  expect(await runCollateralShow({ file: recording, cacheDir: null, roots: [] }, showing)).toBe(0);
  expect(showing.lines).toContain('Reference measurements NV_GPU_DRIVER_GH100_550.90.07');
  expect(showing.lines).toContain('  verified: yes, until 2026-06-01T02:08:29Z');

  const { devices } = await judgeGpus([h100.evidence], {
    now: h100.at,
    nonce: h100.nonce,
    roots: h100.roots,
    answers: recordedGpuAnswers(readFileSync(recording, 'utf8')),
  });
  expect(devices).toMatchObject([{ measurements: { result: 'match', matched: 32 } }]);
});

test('expired answers are shown as such', async () => {
  const { server, services } = await startNvidiaServices(publishedAbout(h100));
  fakes.push(server);
  const recording = join(directory, 'nvidia.json');
  const options = { ...NO_OPTIONS, places: { ...places(), gpus: services }, evidence: file('gpus.json', h100.bundle) };
  await runCollateralFetch({ ...options, recording }, io(h100.at));
  const later = io(h100.at + 2 * 86_400);
  expect(await runCollateralShow({ file: recording, cacheDir: null, roots: [] }, later)).toBe(1);
  expect(later.lines).toContainEqual(expect.stringMatching(/^ {2}verified: no, OCSP_\w*EXPIRED/));
});
