import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** What guides, tools and editors leave in a folder. The patterns of the npm package leave these out. */
const LEFTOVERS = [
  '.env',
  '.sealed-env',
  '.venv/lib/site.py',
  '__pycache__/app.pyc',
  'build/tried.js',
  'dstack_node.egg-info/PKG-INFO',
  'node_modules/tried/index.js',
  'server.mjs~',
];

/** What people add. Among the sources of the npm package, such a file may stop the packing. */
const OWN_FILES = [
  'app.key',
  'expect.json',
  'notes.md',
  'tried.js',
  'tried/CHANGELOG.md',
  'tried/README.md',
  'tried/package.json',
];

export const STRAY_TEXT = '{"stray":true}';

const SOURCE_FOLDERS = ['deploy/kms', 'docs', 'examples', 'examples/python', 'fixtures/simulator', 'web/kms'];

/** The npm package takes none of those files from these folders. */
const CLOSED_FOLDERS = [
  '.',
  'bin',
  'dist',
  'dist/commands',
  'dist/src/client',
  'dist/verifier-page',
  'gen',
  'prebuilds',
  'sdk/python',
  'sdk/rust/src',
  'sdk/typescript',
];

/** Puts such files into each of these folders below `top`, where there is none of that name. */
export function addStrayFiles(top: string, folders: readonly string[], names = [...LEFTOVERS, ...OWN_FILES]): void {
  for (const path of folders.flatMap((folder) => names.map((name) => join(top, folder, name)))) {
    mkdirSync(dirname(path), { recursive: true });
    if (!existsSync(path)) writeFileSync(path, STRAY_TEXT);
  }
}

/** Adds the stray files that must neither get into the npm package nor stop the packing. */
export function addIgnoredFiles(clone: string): void {
  addStrayFiles(clone, SOURCE_FOLDERS, LEFTOVERS);
  addStrayFiles(clone, CLOSED_FOLDERS);
}
