import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

export function requireAge({ task, skip }: TestContext): void {
  task.meta.exercises = 'the age program';
  if (spawnSync('age', ['--version']).status === 0) return;
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error('age is not installed');
  skip('age is not installed');
}
