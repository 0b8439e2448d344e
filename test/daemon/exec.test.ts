import { writeFile } from 'node:fs/promises';
import { expect, it } from 'vitest';
import { findProgram } from '../../src/daemon/exec.ts';
import { scratch } from '../support/native/addon.ts';
import { refusedWith } from '../support/refused-with.ts';

it.each([
  ['script', 'PROGRAM_NOT_EXECUTABLE', 'script is not executable'],
  ['absent', 'PROGRAM_NOT_FOUND', 'absent: command not found'],
  ['', 'PROGRAM_NOT_FOUND', 'command not found'],
])('the search for the program "%s" fails with %s', async (name, code, text) => {
  const folder = await scratch();
  await writeFile(`${folder}/script`, '', { mode: 0o644 });
  expect(() => findProgram(name, folder)).toThrow(refusedWith(code, text));
});
