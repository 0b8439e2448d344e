import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { it, onTestFinished } from 'vitest';
import { parseKmsConfig } from '../../src/kms/config/kms-config.js';
import { documentedFleet } from '../support/documented-fleet.js';
import { requireAge } from '../support/kms/age-program.js';
import { follow } from '../support/page.js';

it('holders with keys of age-keygen restore a KMS as the page says', async (context) => {
  requireAge(context);
  const { folder, own: fleet } = await documentedFleet('kms-a');
  const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
  const { kms } = JSON.parse(read('policy.json')) as { kms: { mrAggregated: [string] } };
  const { rootCa, collateralFile } = parseKmsConfig(parse(read('kms-a.toml')), 'kms-a.toml').attestation;
  const own: Record<string, string | (() => string)> = {
    ...fleet,
    '<measurement>': `${kms.mrAggregated[0]} --root ${rootCa.tdx} --collateral ${collateralFile}`,
  };
  for (const name of ['security', 'operations', 'escrow'])
    own[`<public key of ${name}>`] = () =>
      execFileSync('age-keygen', ['-y', `${name}.key`], { cwd: folder, encoding: 'utf8' }).trim();
  onTestFinished(await follow('docs/guides/backup.md', { folder, own }));
}, 180_000);
