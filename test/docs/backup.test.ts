import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import { it, onTestFinished } from 'vitest';
import { documentedFleet, joinFleet } from '../support/documented-fleet.js';
import { requireProgram } from '../support/require-program.js';
import { follow } from '../support/page.js';

it('holders with keys of age-keygen get a backup that they can open, as the page says', async (context) => {
  requireProgram(context, 'age');
  const fleet = await documentedFleet('kms-a');
  const keygen = (...args: string[]): string =>
    execFileSync('age-keygen', args, { cwd: fleet.folder, encoding: 'utf8', stdio: 'pipe' }).trim();
  keygen('-o', 'escrow.key');
  const before = async (command: string): Promise<void> => {
    if (!command.startsWith('dstack kms backup')) return;
    const holders = ['security', 'escrow'].map((name) => ({ name, recipient: keygen('-y', `${name}.key`) }));
    writeFileSync(join(fleet.folder, 'kms.toml'), stringify({ core: { backup: { threshold: 2, holders } } }));
    await joinFleet(fleet, 'kms-b', 'kms-a');
  };
  onTestFinished(await follow('docs/guides/backup.md', { ...fleet, before }));
}, 180_000);
