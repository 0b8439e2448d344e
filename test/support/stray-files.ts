import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** What guides, tools, editors and people leave in a folder. */
const STRAYS = [
  '.env',
  '.sealed-env',
  '.venv/lib/site.py',
  'app.key',
  'dstack_node.egg-info/PKG-INFO',
  'expect.json',
  'node_modules/tried/index.js',
  'notes.md',
  'server.mjs~',
  'tried.js',
  'tried.py',
  'tried.rs',
  'tried/CHANGELOG.md',
  'tried/README.md',
  'tried/package.json',
];

export const STRAY_TEXT = '{"stray":true}';

/** One folder of the npm package for each way in which it chooses files, and those in which people try things. */
export const TRIED_FOLDERS = [
  '.',
  'bin',
  'deploy/kms',
  'dist',
  'dist/commands',
  'dist/src/client',
  'dist/verifier-page',
  'docs',
  'examples',
  'examples/python',
  'fixtures/simulator',
  'gen',
  'prebuilds',
  'sdk/python',
  'sdk/rust/src',
  'sdk/typescript',
  'web/kms',
];

/** Puts such files into each of these folders below `top`, where there is none of that name. */
export function addStrayFiles(top: string, folders: readonly string[]): void {
  for (const path of folders.flatMap((folder) => STRAYS.map((name) => join(top, folder, name)))) {
    mkdirSync(dirname(path), { recursive: true });
    if (!existsSync(path)) writeFileSync(path, STRAY_TEXT);
  }
}
