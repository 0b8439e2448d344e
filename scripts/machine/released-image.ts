import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { buildRelease } from '../compat/build-release.ts';

/** Builds the command, the lean agent and the lean KMS of dstack-node 0.7.0 in its own folder. The result is kept. */
export function buildReleasedImage(): void {
  const { root: cwd } = buildRelease(readFileSync('test/vectors/releases/0.7.0/commit.txt', 'utf8').trim());
  const archive = join(cwd, 'build/dstack-kms-lean.tar');
  if (existsSync(archive)) return;
  for (const script of [['build'], ['image', '--', '--lean'], ['container', '--', '--lean', `${archive}.new.tar`]])
    execFileSync('npm', ['run', '-s', ...script], { cwd, stdio: 'inherit' });
  renameSync(`${archive}.new.tar`, archive);
}
