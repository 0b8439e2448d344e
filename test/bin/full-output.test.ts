import { spawnSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { DSTACK } from '../support/bin/command.ts';

it('a command whose output cannot be written says so in one line, and exits as neither success nor refusal', () => {
  const full = openSync('/dev/full', 'w');
  onTestFinished(() => closeSync(full));
  const args = [DSTACK, 'verify', '--json', '/nonexistent'];
  const { status, stderr } = spawnSync(process.execPath, args, { stdio: ['ignore', full, 'pipe'], encoding: 'utf8' });
  expect([status, stderr]).toEqual([2, expect.stringMatching(/^cannot write to standard output: ENOSPC.*\n$/m)]);
});
