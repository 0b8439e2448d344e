// Docker Compose itself, as the judge of what a file means. `config` needs no engine.
import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

const COMPOSE = process.env['DOCKER_COMPOSE'] || 'docker-compose';

export function needsCompose({ task, skip }: TestContext, subject: string): void {
  task.meta.exercises = `${subject}, against Docker Compose`;
  // Older versions lack keys that the tests use.
  if (/--models/.test(spawnSync(COMPOSE, ['config', '--help'], { encoding: 'utf8' }).stdout)) return;
  const reason = 'no current docker-compose is installed; DOCKER_COMPOSE can name its file';
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error(reason);
  skip(reason);
}

/** The JSON that `config` prints for a text; null if Compose refuses it. */
export function composeConfig(text: string, cwd: string, options: string[] = [], variables = {}) {
  const env = { PATH: process.env['PATH'], HOME: cwd, ...variables };
  const words = ['--project-name', 'dstack', '--file', '-', 'config', '--format', 'json', ...options];
  const { status, stdout, error } = spawnSync(COMPOSE, words, { input: text, cwd, env, encoding: 'utf8' });
  if (error !== undefined) throw error;
  return status === 0 ? JSON.parse(stdout.replaceAll('$$', '$')) : null;
}
