import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const DSTACK = join(import.meta.dirname, '../../bin/dstack.mjs');

test('a name in Latin-1 is refused, since it would share its key with other names', () => {
  // Node passes only UTF-8 to a child, so the shell makes the byte.
  const script = String.raw`"$0" "$1" key get $'caf\xe9' --endpoint /nowhere.sock`;
  const { status, stderr } = spawnSync('bash', ['-c', script, process.execPath, DSTACK], { encoding: 'utf8' });
  expect([status, stderr]).toEqual([2, 'error: argument 3 is not UTF-8 text: save the script as UTF-8\n']);
});
