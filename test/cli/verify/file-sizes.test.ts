import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { knownImages } from '../../../src/attestation/library/reference-values.ts';
import { TDX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';

const KIB = 1024;

it.each([
  ['--known-measurements', 16 * KIB * KIB],
  ['--expect', KIB * KIB],
  ['--sev-snp-tcb-requirements', 256 * KIB],
  ['--root', 64 * KIB],
])('%s has the limit that a service has for that file', (option, limit) => {
  const cwd = temporaryFolder();
  writeFileSync(join(cwd, 'quote'), TDX_SAMPLE.quote);
  writeFileSync(join(cwd, 'collateral'), TDX_SAMPLE.collateral);
  writeFileSync(join(cwd, 'large'), '{}'.padEnd(limit + 1));
  const args = [DSTACK, 'verify', 'quote', '--collateral', 'collateral', option, 'large'];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' });
  expect([status, stdout + stderr]).toEqual([2, expect.stringContaining(`larger than ${limit} bytes`)]);
});

it('the library has the same limit for known measurements', () => {
  expect(() => knownImages('{}'.padEnd(16 * KIB * KIB + 1))).toThrow('larger than 16777216 bytes');
});
