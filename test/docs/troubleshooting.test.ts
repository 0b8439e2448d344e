import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { dstack } from '../support/bin/run-dstack.js';
import { scratch } from '../support/native/addon.js';

const root = fileURLToPath(new URL('../../', import.meta.url));
const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const PAGE = read('docs/guides/troubleshooting.md');
const SOURCE = globSync(['{src,sdk/typescript/src}/**/*.ts', 'scripts/{start,setup}.mjs', 'bin/*.mjs'], { cwd: root })
  .map(read)
  .join('')
  // A comment may still quote a message that is gone.
  .replaceAll(/^\s*(\/\/|\/?\*).*/gm, '');

/** The code spans in the first column of each table that begins with "you see". */
const QUOTED = [...PAGE.matchAll(/^\| you see .*\n.*\n((?:\|.*\n)+)/gm)]
  .flatMap(([, rows = '']) => rows.trimEnd().split('\n'))
  .flatMap((row) => [...String(row.split(' | ')[0]).matchAll(/`([^`]+)`/g)].map(([, text = '']) => text));

function isInSource(message: string): boolean {
  const parts = message.split('…').map((part) => part.trim().replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`));
  return new RegExp(parts.filter(Boolean).join('.*')).test(SOURCE);
}

it('quotes only messages and codes that the program has', () => {
  expect(QUOTED.length).toBeGreaterThan(50);
  const inProse = [
    'this agent has no application keys yet: …',
    'cannot join …',
    'made a new root',
    'not signed under the trusted root',
    'could not ask the chain',
    'authorization backend unavailable',
    'not confirmed yet',
  ];
  expect([...QUOTED, ...inProse].filter((message) => !isInSource(message))).toEqual([]);
});

it('quotes what a misspelled setting prints', async () => {
  const file = join(await scratch(), 'kms.toml');
  writeFileSync(file, '[core]\ncert_dirr = "keys"\n');
  expect((await dstack(['kms', '--config', file])).stderr).toMatch(/^dstack: .*kms\.toml: core: Unrecognized key/m);
}, 60_000);
