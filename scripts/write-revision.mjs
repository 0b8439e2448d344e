// Writes the commit of this checkout where the programs read it. Without git the revision is unknown.
import { spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = dirname(dirname(fileURLToPath(import.meta.url)));

/** @returns the commit of this checkout; null where this folder is no checkout of its own */
export function revision() {
  const git = (...args) => spawnSync('git', ['-C', root, ...args], { encoding: 'utf8' }).stdout?.trim() ?? '';
  const commit = git('rev-parse', '--show-prefix') === '' ? git('rev-parse', 'HEAD') : '';
  return /^[0-9a-f]{40,64}$/.test(commit) ? commit : null;
}

export function writeRevision() {
  const file = join(root, 'dist/src/app/revision');
  const commit = revision();
  mkdirSync(dirname(file), { recursive: true });
  if (commit === null) rmSync(file, { force: true });
  else writeFileSync(file, commit);
}
