import { expect, it } from 'vitest';
import { appPlatforms } from '../../../../src/kms/policy/file/platform-denial-reasons.ts';
import { type AppRules, POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';

const APP = 'ab'.repeat(20);

it.each<[object, string[]]>([
  [{}, ['tdx', 'nitro']],
  [{ platforms: ['sev-snp'] }, ['sev-snp']],
  [{ platforms: [] }, []],
  [{ gcpProjects: ['7'] }, ['gcp-tdx']],
])('the entry %j admits machines on %j', (entry, platforms) => {
  const { apps } = POLICY_FORMAT.understand({ apps: { [APP]: entry } }).parts;
  expect(appPlatforms(apps?.get(APP) as AppRules)).toEqual(platforms);
});
