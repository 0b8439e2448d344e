import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

/** Skips a test, with the reason, where a program is not installed. With REQUIRE_DEVICES=1 it fails instead. */
export function requireProgram({ task, skip }: TestContext, program: 'age' | 'go' | 'h2load' | 'jq' | 'syft'): void {
  task.meta.exercises = `the ${program} program`;
  if (spawnSync(program, [program === 'go' ? 'version' : '--version']).status === 0) return;
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error(`${program} is not installed`);
  skip(`${program} is not installed`);
}
