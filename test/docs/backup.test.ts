import { execFileSync } from 'node:child_process';
import { it, onTestFinished } from 'vitest';
import { documentedFleet } from '../support/documented-fleet.js';
import { requireProgram } from '../support/require-program.js';
import { follow } from '../support/page.js';

it('holders with keys of age-keygen get a backup that they can open, as the page says', async (context) => {
  requireProgram(context, 'age');
  const { folder, own: fleet } = await documentedFleet('kms-a');
  const own = { ...fleet };
  for (const name of ['security', 'operations', 'escrow'])
    own[`<public key of ${name}>`] = () =>
      execFileSync('age-keygen', ['-y', `${name}.key`], { cwd: folder, encoding: 'utf8' }).trim();
  onTestFinished(await follow('docs/guides/backup.md', { folder, own }));
}, 180_000);
