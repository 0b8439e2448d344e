import { execFileSync } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { homeFolder, spawnDev } from '../support/bin/dev.ts';
import { documentedFleet, joinFleet } from '../support/documented-fleet.ts';
import { requireProgram } from '../support/require-program.ts';
import { follow } from '../support/page.ts';

it('holders with keys of age-keygen get a backup that they can open, as the page says', async (context) => {
  requireProgram(context, 'age');
  const fleet = await documentedFleet('kms-a');
  const keygen = (...args: string[]): string =>
    execFileSync('age-keygen', args, { cwd: fleet.folder, encoding: 'utf8', stdio: 'pipe' }).trim();
  keygen('-o', 'escrow.key');
  const before = async (command: string): Promise<void> => {
    if (!command.startsWith('dstack kms backup')) return;
    const holders = ['security', 'escrow'].map((name) => ({ name, recipient: keygen('-y', `${name}.key`) }));
    await joinFleet(fleet, 'kms-b', 'kms-a', { backup: { threshold: 2, holders } });
  };
  onTestFinished(await follow('docs/guides/backup.md', { ...fleet, to: 'Restore', before }));
}, 180_000);

it('whoever follows the drill loses every disk, and gets the same key from the backup', async (context) => {
  requireProgram(context, 'jq');
  const home = homeFolder();
  let dev = spawnDev(home, ['--replicas', '3']);
  const stopDev = async () => {
    dev.process.kill('SIGINT');
    await dev.ended;
  };
  await dev.until('ready');
  const before = async (command: string): Promise<void> => {
    if (command.startsWith('rm -r')) await stopDev();
    if (command.startsWith('BACKUP=')) {
      dev = spawnDev(home, ['--replicas', '3']);
      const booted = () => dev.lines.filter((line) => line.includes('has booted'));
      await expect.poll(booted, { timeout: 120_000 }).toHaveLength(3);
    }
    if (command.includes('the same key')) await dev.until('ready');
  };
  onTestFinished(await follow('docs/guides/backup.md', { folder: home, from: 'Restore', env: { HOME: home }, before }));
  await stopDev();
}, 400_000);
