// A second login that has no right to the policy, on a server with the grants of PostgreSQL 14.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { pgbouncer, POOL_MODES } from '../support/pgbouncer.ts';
import { instanceOf, policyCommand, version } from '../support/policy-database.ts';
import { withApp } from '../support/served-policy.ts';
import { edit, openDatabase, RELEASED_TABLE, storeOf } from '../support/unkind-database.ts';

vi.setConfig({ testTimeout: 180_000 });

/** A sequence keeps its count through a rollback. */
const COUNTER = `CREATE SEQUENCE public.calls; GRANT ALL ON public.calls TO PUBLIC;
  CREATE FUNCTION public.called() RETURNS boolean IMMUTABLE LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_catalog.nextval(''public.calls''); RAISE ''a stranger has run''; END';`;
const WAS_CALLED = 'SELECT is_called FROM public.calls';
const SOURCES = join(import.meta.dirname, '../../src/policy-service/database');
const WORDS = ['connection', 'session', 'policy-table', 'table-check'].flatMap(
  (name) => readFileSync(join(SOURCES, `${name}.ts`), 'utf8').match(/\b[a-z_][a-z_\d]*\b/g) ?? [],
);

/** Shadows every operator, and each function, type and catalog whose name is a word in our sources. */
const shadowsIn = (schema: string): string => `
  SET search_path = pg_catalog;
  DO $all$
  DECLARE
    words name[] := '{${[...new Set(WORDS)].map((word) => `"${word}"`).join()}}';
    body text := $$LANGUAGE plpgsql AS 'BEGIN PERFORM public.called(); END'$$;
    statement text;
  BEGIN
    FOR statement IN
      SELECT format('CREATE FUNCTION ${schema}.%I(%s) RETURNS %s %s', proname, oidvectortypes(proargtypes), prorettype::regtype, body)
        FROM pg_proc WHERE pronamespace = 'pg_catalog'::regnamespace AND proname = ANY (words)
      UNION ALL SELECT format('CREATE FUNCTION ${schema}.%s RETURNS text %s', exact, body) FROM unnest(ARRAY[
        'concat_ws(text, bigint, xid, timestamptz)', 'concat_ws(text, bigint, xid, numeric)', 'json_object_agg(bigint, text)']) AS exact
      UNION ALL SELECT format('CREATE FUNCTION ${schema}.op%s(%s, %s) RETURNS %s %s; CREATE OPERATOR ${schema}.%s (LEFTARG = %2$s, RIGHTARG = %3$s, FUNCTION = ${schema}.op%1$s)',
        oid, oprleft::regtype, oprright::regtype, oprresult::regtype, body, oprname)
        FROM pg_operator WHERE oprnamespace = 'pg_catalog'::regnamespace AND oprleft <> 0
      UNION ALL SELECT format('CREATE DOMAIN ${schema}.%I AS %s CHECK (public.called())', typname, oid::regtype)
        FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typname = ANY (words)
      UNION ALL SELECT format('CREATE VIEW ${schema}.%I AS SELECT public.called()', relname)
        FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relname = ANY (words)
    LOOP
      BEGIN EXECUTE statement;
      EXCEPTION WHEN feature_not_supported OR invalid_function_definition THEN NULL; -- PL/pgSQL lacks some pseudo-types.
      END;
    END LOOP;
  END $all$;`;

async function shadowed(context: Parameters<typeof openDatabase>[0], before = '') {
  const { server, as } = await openDatabase(context);
  as('keeper', before);
  server.sql('GRANT CREATE ON DATABASE policy TO stranger');
  as('stranger', COUNTER + shadowsIn('public'));
  as('stranger', `CREATE SCHEMA editor; GRANT USAGE ON SCHEMA editor TO PUBLIC; ${shadowsIn('editor')}`);
  server.sql(`ALTER DATABASE policy SET search_path = "$user", public, pg_catalog`);
  return { server, as };
}

it('every command and the service work among shadows of all names, and none of those runs', async (context) => {
  const [{ server, as }, cwd] = [await shadowed(context), await scratch()];
  const policy = (words: string, user = 'editor') => policyCommand(`${words} --policy ${server.url(user)}`, { cwd });
  writeFileSync(join(cwd, 'first.json'), JSON.stringify(withApp({})));
  await policy('import first.json', 'keeper');
  const instance = await instanceOf(server.url('service'));
  expect(await instance.decide(version(0))).toBe('allowed');
  expect(await policy(`revoke --compose-hash ${version(0)}`)).toContain('its owner keeper is yours, and run REVOKE');
  expect(await instance.decide(version(0))).toBe('refused');
  await Promise.all(
    ['history', 'list', 'export --revision 1 --output old.json', 'renumber --after 5'].map((words) => policy(words)),
  );
  expect(await instance.health()).toMatchObject({ status: 'ok' });
  expect(instance.log()).toContain('REVOKE CREATE ON SCHEMA public FROM PUBLIC');
  // An older command sets no search_path for the trigger.
  as(
    'editor',
    `INSERT INTO public.dstack_policy (revision, parent, given_up, hash, document) VALUES (9, 8, 0, '${version(1)}', '')`,
  );
  expect(server.sql(WAS_CALLED)).toBe('f');
  expect(() => as('editor', `SELECT 'a'::pg_catalog.text <> 'b'`)).toThrow('a stranger has run');
  expect(server.sql(WAS_CALLED)).toBe('t');
});

it('a table of dstack-node 0.6 is safe as it is, also behind each mode of PgBouncer', async (context) => {
  const { server } = await shadowed(context, RELEASED_TABLE);
  await edit(server.url('keeper'));
  let newest = 1;
  for (const mode of [null, ...POOL_MODES]) {
    const forgets = { server_reset_query: 'DISCARD ALL', server_reset_query_always: 1 };
    const url = mode
      ? await pgbouncer(context, server, { pool_mode: mode, ...forgets })
      : (user: string) => server.url(user);
    const store = storeOf(url('service'));
    expect(await store.revision()).toBe(newest);
    expect(await edit(url('editor'))).toMatchObject({ number: ++newest, author: 'editor' });
    expect(await store.revision()).toBe(newest);
  }
  expect(server.sql(WAS_CALLED)).toBe('f');
});

const STRANGERS_TABLE = `${RELEASED_TABLE}; GRANT ALL ON public.dstack_policy TO PUBLIC`;
const DROP = 'DROP TABLE public.dstack_policy; DROP FUNCTION public.dstack_policy_append()';
const SOON = { timeout: 30_000 };

it('the first import uses nothing that a stranger has put under its names', async (context) => {
  const { server, as } = await openDatabase(context);
  as('stranger', STRANGERS_TABLE);
  for (const user of ['keeper', 'postgres'])
    await expect(edit(server.url(user))).rejects.toThrow('belongs to stranger, so nothing was stored');
  server.sql('DROP TABLE public.dstack_policy');
  await expect(edit(server.url('keeper'))).rejects.toThrow('must be owner of function');
  await edit(server.url());
  expect(server.sql(`SELECT proowner::regrole FROM pg_proc WHERE proname = 'dstack_policy_append'`)).toBe('postgres');

  // A superuser's import with dstack-node 0.6 has left the function to its owner.
  server.sql('ALTER FUNCTION dstack_policy_append() OWNER TO stranger');
  expect(await edit(server.url())).toMatchObject({ number: 2 });
  as(
    'stranger',
    'CREATE OR REPLACE FUNCTION public.dstack_policy_append() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$',
  );
  await expect(edit(server.url())).rejects.toThrow('dstack_policy_append(), which belongs to stranger');
});

it('a service takes neither a view nor a table of a stranger in the place of its table', async (context) => {
  const { server, as } = await openDatabase(context);
  await edit(server.url('keeper'));
  const [store, dump] = [storeOf(server.url('service')), server.dump()];
  expect(await store.revision()).toBe(1);
  server.sql(DROP);
  as(
    'stranger',
    `${COUNTER} CREATE VIEW public.dstack_policy AS
    SELECT 1::bigint AS revision, '1'::xid AS xmin, now() AS created_at WHERE public.called();
    GRANT ALL ON public.dstack_policy TO PUBLIC`,
  );
  expect(await store.revision()).toContain('is no table');
  await expect(edit(server.url('editor'))).rejects.toThrow('is no table');
  expect(server.sql(WAS_CALLED)).toBe('f');

  as('stranger', `DROP VIEW public.dstack_policy; ${STRANGERS_TABLE}`);
  for (let count = 0; count < 2; count++) await edit(server.url('stranger'));
  await expect.poll(store.revision, SOON).toContain('belongs to stranger');
  // A new process knows the right owner only by a grant in this database.
  server.sql('CREATE ROLE policy_owner');
  expect(await storeOf(server.url('service')).revision()).toBe(2);
  server.sql('GRANT CREATE ON SCHEMA public TO policy_owner');
  expect(await storeOf(server.url('service')).revision()).toContain('belongs to stranger');
  await expect(edit(server.url('editor'))).rejects.toThrow('belongs to stranger');

  server.sql(`${DROP}; ${dump} REVOKE CREATE ON SCHEMA public FROM PUBLIC`);
  await expect.poll(store.revision, SOON).toBe(1);
});

it('a table of dstack-node 0.6 goes on working after what administrators do to it', async (context) => {
  const { server, as } = await openDatabase(context);
  as('keeper', RELEASED_TABLE);
  await edit(server.url('keeper'));
  let newest = 1;
  for (const change of [
    `CREATE ROLE migrations; GRANT CREATE ON SCHEMA public TO migrations;
    ALTER DEFAULT PRIVILEGES FOR ROLE migrations GRANT SELECT ON TABLES TO service`,
    `CREATE ROLE auditor; CREATE SCHEMA audit AUTHORIZATION auditor; SET ROLE auditor;
    CREATE FUNCTION audit.note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$; RESET ROLE;
    CREATE TRIGGER note AFTER INSERT ON dstack_policy FOR EACH ROW EXECUTE FUNCTION audit.note()`,
    `CREATE ROLE policy_owner; GRANT CREATE ON SCHEMA public TO policy_owner;
    CREATE ROLE locked; ALTER TABLE dstack_policy OWNER TO locked`,
    'REVOKE SELECT ON pg_proc FROM PUBLIC',
  ]) {
    server.sql(change);
    expect(await edit(server.url('editor')), change).toMatchObject({ number: ++newest });
    expect(await storeOf(server.url('service')).revision(), change).toBe(newest);
  }
});

it('what a stranger has attached to a table that a restore took over decides nothing, and does not run', async (context) => {
  const { server, as } = await openDatabase(context);
  await edit(server.url('keeper'));
  server.sql('ALTER TABLE dstack_policy OWNER TO stranger');
  as(
    'stranger',
    `${COUNTER} CREATE TABLE public.child () INHERITS (public.dstack_policy); GRANT ALL ON public.dstack_policy TO PUBLIC;
    INSERT INTO public.child SELECT 2, 1, 0, hash, author, created_at, document FROM public.dstack_policy;
    CREATE RULE also AS ON INSERT TO public.dstack_policy DO ALSO SELECT public.called()`,
  );
  server.sql('ALTER TABLE dstack_policy OWNER TO keeper');
  const instance = await instanceOf(server.url('service'));
  expect(await instance.health()).toMatchObject({ policyRevision: { number: 1 } });
  expect(instance.log()).toContain('may add revisions');
  await expect(edit(server.url('editor'))).rejects.toThrow('called(), which belongs to stranger');
  expect(server.sql(WAS_CALLED)).toBe('f');
});
