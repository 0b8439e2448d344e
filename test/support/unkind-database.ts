// A policy database as other people set one up, and the commands' and the service's code on it, in the test's process.
import { onTestFinished, type TestContext } from 'vitest';
import { DatabaseStore } from '../../src/policy-service/database-store.ts';
import { readDatabaseUrl } from '../../src/policy-service/database/database-url.ts';
import { PolicyTable } from '../../src/policy-service/database/policy-table.ts';
import { revisionOf } from '../../src/kms/authorization/revision.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { postgres } from './postgres.ts';

/** What the first import of dstack-node 0.6.0 has run. */
export const RELEASED_TABLE = `
  CREATE TABLE public.dstack_policy (
    revision bigint PRIMARY KEY CHECK (revision BETWEEN 1 AND 4294967295),
    parent bigint NOT NULL UNIQUE CHECK (parent >= 0 AND parent < revision),
    given_up bigint NOT NULL CHECK (given_up >= 0 AND given_up < revision),
    hash text NOT NULL CHECK (hash ~ '^[0-9a-f]{64}$'),
    author text NOT NULL,
    created_at timestamptz NOT NULL,
    document text NOT NULL CHECK (octet_length(document) <= 16777216)
  );
  CREATE OR REPLACE FUNCTION public.dstack_policy_append() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN
    IF TG_OP <> 'INSERT' THEN
      RAISE EXCEPTION 'dstack_policy takes only new revisions';
    END IF;
    IF pg_catalog.current_setting('synchronous_commit') <> 'remote_apply' THEN
      PERFORM pg_catalog.set_config('synchronous_commit', 'on', true);
    END IF;
    NEW.author := session_user;
    NEW.created_at := pg_catalog.clock_timestamp();
    RETURN NEW;
  END $$;
  CREATE TRIGGER append BEFORE INSERT ON public.dstack_policy
    FOR EACH ROW EXECUTE FUNCTION public.dstack_policy_append();
  CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON public.dstack_policy
    FOR EACH STATEMENT EXECUTE FUNCTION public.dstack_policy_append()`;

/** The grants of PostgreSQL 14, and hand-made roles whose owner has only the grant of PUBLIC. */
export async function openDatabase(context: TestContext) {
  const server = await postgres(context);
  server.sql(`
    GRANT CREATE ON SCHEMA public TO PUBLIC;
    CREATE ROLE keeper LOGIN; CREATE ROLE service LOGIN; CREATE ROLE editor LOGIN; CREATE ROLE stranger LOGIN;
    ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT ON TABLES TO service;
    ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT SELECT, INSERT ON TABLES TO editor`);
  return { server, as: (role: string, text: string) => server.sql(`SET SESSION AUTHORIZATION ${role}; ${text}`) };
}

/** Stores one more revision. @returns it, as it is read back */
export async function edit(url: string, members: object = {}) {
  const table = await PolicyTable.openForEdit(readDatabaseUrl(url), () => undefined);
  try {
    const parent = await table.newest();
    const policy = { ...members, revision: (parent?.number ?? 0) + 1 };
    await table.append(parent, { ...revisionOf(policy), document: JSON.stringify(policy), givenUp: 0 });
    return await table.at(policy.revision);
  } finally {
    await table.close();
  }
}

/** The store of a policy service, until the test ends. */
export function storeOf(url: string) {
  const warnings: string[] = [];
  const log = {
    ...SILENT,
    warn: (fields: object, text: string) => void warnings.push(`${text} ${JSON.stringify(fields)}`),
  };
  const store = new DatabaseStore(readDatabaseUrl(url), log, () => performance.now());
  onTestFinished(() => store.close());
  return {
    warnings,
    /** The number of the revision that decides, or why none does. */
    revision: () =>
      store.current().then(
        ({ revision }) => revision.number,
        (error: Error) => error.message,
      ),
  };
}
