import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { defaultAddonPath } from '../../src/native/addon-path.ts';

const NOBODY = 65_534;
const SCRIPT = `const { statSync } = require('node:fs');
  const addon = require(process.argv[1]);
  const owner = () => statSync('/proc/self/mem').uid;
  const before = owner();
  addon.forbidDumps();
  console.log(JSON.stringify({ before, after: owner() }));`;

/** Owner of a process's memory files, before and after the call. */
function ownersAs(uid: number): { readonly before: number; readonly after: number } | null {
  const { status, stdout } = spawnSync(process.execPath, ['-e', SCRIPT, defaultAddonPath()], { encoding: 'utf8', uid });
  return status === 0 ? (JSON.parse(stdout) as { before: number; after: number }) : null;
}

test('takes the memory of a process away from its own user: no debugger, no /proc/<pid>/mem, no core', () => {
  const self = process.getuid?.() ?? 0;
  // Root can always read the memory, so as root the test runs the process as another user, if that user can read this
  // folder.
  const uid = self === 0 && ownersAs(NOBODY) !== null ? NOBODY : self;
  expect(ownersAs(uid)).toEqual({ before: uid, after: 0 });
});
