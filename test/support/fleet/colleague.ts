// A second operator, who has cloned the fleet's folder from git, and has got its secrets by hand.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Operator } from './operator.ts';
import type { Practice } from './practice.ts';
import { Workloads } from './workloads.ts';

/** The caller removes `directory`. */
export function colleagueOf(practice: Practice) {
  const directory = mkdtempSync(join(tmpdir(), 'colleague-'));
  const git = (...words: string[]): unknown =>
    execFileSync('git', ['-c', 'user.name=a', '-c', 'user.email=a@example.com', ...words], {
      cwd: practice.directory,
      env: { PATH: process.env['PATH'] },
      stdio: 'pipe',
    });
  writeFileSync(join(practice.directory, '.gitignore'), 'disks\n*.log\n');
  git('init');
  git('add', '--all');
  git('commit', '--message', 'The fleet');
  git('clone', '.', directory);
  cpSync(join(practice.directory, 'secrets'), join(directory, 'secrets'), { recursive: true });
  const operator = new Operator({ ...practice, directory, fleetFile: join(directory, 'fleet.toml') });
  return { directory, operator, workloads: new Workloads(operator) };
}
