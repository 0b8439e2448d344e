import { spawnSync } from 'node:child_process';
import type { TestContext } from 'vitest';

export const COMPOSE = process.env['DOCKER_COMPOSE'] || 'docker-compose';

/** As `requireProgram`, for a current Docker Compose. */
export function requireCompose({ task, skip }: TestContext): void {
  task.meta.exercises = 'the Compose file of the KMS, in Docker Compose';
  // Compose 1, which Debian 12 has, knows no `ls` and no inline configs. Not every build knows its own version.
  if (/--filter/.test(spawnSync(COMPOSE, ['ls', '--help'], { encoding: 'utf8' }).stdout)) return;
  const reason = 'no current docker-compose is installed; DOCKER_COMPOSE can name its file';
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error(reason);
  skip(reason);
}
