import { execFileSync } from 'node:child_process';
import { it, onTestFinished } from 'vitest';
import { requireProgram } from '../support/require-program.js';
import { follow } from '../support/page.js';
import { laptopFleet, rootShownBy } from '../support/laptop-fleet.js';

it('whoever practises the page replaces a lost KMS, and restores a backup and a copy when all are lost', async (context) => {
  requireProgram(context, 'jq');
  requireProgram(context, 'age');
  const { folder, own, interrupt } = await laptopFleet();
  const publicKeyOf = (name: string) => (): string =>
    execFileSync('age-keygen', ['-y', `${name}.key`], { cwd: folder, encoding: 'utf8' }).trim();
  const stop = await follow('docs/guides/disaster-recovery.md', {
    folder,
    own: {
      // The last KMS is lost after the copy of its keys. kms-c stays for the page's final check.
      'dstack kms --config kms-d.toml': () => {
        interrupt('kms-b');
        return 'dstack kms --config kms-d.toml';
      },
      ...own,
      'dstack kms restore': 'dstack kms restore --collateral collateral.json --root tdx-root.pem',
      '<root public key>': rootShownBy(folder, 'kms-b.toml'),
      '<public key of security>': publicKeyOf('security'),
      '<public key of escrow>': publicKeyOf('escrow'),
    },
  });
  onTestFinished(stop);
}, 240_000);
