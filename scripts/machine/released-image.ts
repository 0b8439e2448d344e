import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { resolve } from 'node:path';
import { buildRelease } from '../compat/build-release.ts';

/** Builds the lean KMS of dstack-node 0.6.0, the last release whose KMS on GCP has no backup. The result is kept. */
export function buildReleasedImage(): void {
  const archive = resolve('build/dstack-kms-0.6.0.tar');
  if (existsSync(archive)) return;
  const { root } = buildRelease(readFileSync('test/vectors/releases/0.6.0/commit.txt', 'utf8').trim());
  execFileSync('npm', ['run', '-s', 'container', '--', '--lean', `${archive}.new.tar`], {
    cwd: root,
    stdio: 'inherit',
  });
  renameSync(`${archive}.new.tar`, archive);
}
