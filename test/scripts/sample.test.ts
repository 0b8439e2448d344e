import { existsSync } from 'node:fs';
import { expect, it, vi } from 'vitest';
import { filesLeftOut, LONG_FILES } from '../support/long-files.ts';
import { isSampled, sampleOf } from '../support/sample.ts';

const CASES = Array.from({ length: 20 }, (_, index) => index);
const choices = (seed: string) => {
  vi.stubEnv('TEST_SAMPLE', seed);
  return { listed: sampleOf('cases', CASES, 3), met: CASES.filter((each) => isSampled(`case ${each}`, 4)) };
};

it('runs every case without a seed', () => {
  expect(choices('')).toEqual({ listed: CASES, met: CASES });
});

it('repeats the choice of a seed, and reaches every case over many seeds', () => {
  expect(choices('a')).toEqual(choices('a'));
  const all = Array.from({ length: 50 }, (_, seed) => choices(`commit ${seed}`));
  expect(new Set(all.map(({ listed }) => listed.length))).toEqual(new Set([3]));
  expect(new Set(all.flatMap(({ listed }) => listed))).toEqual(new Set(CASES));
  expect(new Set(all.flatMap(({ met }) => met))).toEqual(new Set(CASES));
  expect(all.flatMap(({ met }) => met).length / (50 * CASES.length)).toBeCloseTo(1 / 4, 1);
});

it('leaves out only files that exist, none of a service, and none without a seed', () => {
  expect(LONG_FILES.filter((file) => !existsSync(file))).toEqual([]);
  const ofServices =
    /^test\/(app\/(agent|kms|verifier)|attestation|guest-agent|http|kms|onboard|policy-service|verifier)\//;
  expect(LONG_FILES.filter((file) => ofServices.test(file))).toEqual([]);
  vi.stubEnv('TEST_SAMPLE', '');
  expect(filesLeftOut()).toEqual([]);
});
