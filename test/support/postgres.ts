import { onTestFinished, type TestContext } from 'vitest';
import { postgresPrograms, PostgresServer } from '../../bench/postgres-server.ts';

/** Skips a test, with the reason, where PostgreSQL is not installed. With REQUIRE_DEVICES=1 it fails instead. */
export function requirePostgres({ task, skip }: TestContext): void {
  task.meta.exercises = 'a PostgreSQL server';
  if (postgresPrograms() !== undefined) return;
  if (process.env['REQUIRE_DEVICES'] === '1') throw new Error('PostgreSQL is not installed');
  skip('PostgreSQL is not installed');
}

/** A server that ends with the test. */
export async function postgres(context: TestContext): Promise<PostgresServer> {
  requirePostgres(context);
  const server = await PostgresServer.start();
  onTestFinished(() => server.remove());
  return server;
}
