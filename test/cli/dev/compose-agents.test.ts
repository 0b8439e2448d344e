import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { pollSaves } from '../../../src/cli/dev/compose-agents.ts';

function project() {
  const folder = mkdtempSync(join(tmpdir(), 'saves-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [file, secrets] = [join(folder, 'compose.yaml'), join(folder, '.sealed-env')];
  writeFileSync(file, 'services: {}\n');
  const poll = pollSaves(file, () => [secrets]);
  return { file, secrets, polls: (count: number) => Array.from({ length: count }, poll) };
}

it('reports a save once and after its last write, although polls fall between its steps', () => {
  const { file, polls } = project();
  expect(polls(2)).toEqual([false, false]);
  writeFileSync(file, '');
  expect(polls(1)).toEqual([false]);
  appendFileSync(file, 'services:\n');
  expect(polls(1)).toEqual([false]);
  appendFileSync(file, '  web: {}\n');
  expect(polls(3)).toEqual([false, true, false]);
});

it('reports a companion that appears or goes', () => {
  const { secrets, polls } = project();
  writeFileSync(secrets, 'sealed');
  expect(polls(3)).toEqual([false, true, false]);
  rmSync(secrets);
  expect(polls(3)).toEqual([false, true, false]);
});

it('waits for a file that an editor has moved away', () => {
  const { file, polls } = project();
  rmSync(file);
  expect(polls(3)).toEqual([false, false, false]);
  writeFileSync(file, 'services:\n  web: {}\n');
  expect(polls(3)).toEqual([false, true, false]);
});
