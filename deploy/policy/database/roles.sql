-- The roles of a policy database. Run this once with psql, connected to that database, as a superuser or as the database's
-- owner with CREATEROLE. It makes all of them, or changes nothing. It takes two passwords from the environment:
--   POSTGRES_PASSWORD_FILE  a file with the password of policy_owner. PostgreSQL's image replaces it by POSTGRES_PASSWORD.
--   SERVICE_PGPASS          the password file of the instances, with a line for policy_service
\set ON_ERROR_STOP on
\set owner_password `if [ -n "$POSTGRES_PASSWORD_FILE" ]; then cat "$POSTGRES_PASSWORD_FILE"; else printenv POSTGRES_PASSWORD; fi | tr -d '\r'`
\set service_password `cat "$SERVICE_PGPASS" | tr -d '\r' | sed -En '/^#/d; /^(([^:\\]|\\.)*:){3}(policy_service|\*):/ { s/^(([^:\\]|\\.)*:){4}(([^:\\]|\\.)*).*/\3/; s/\\(.)/\1/g; p; q; }'`

BEGIN;
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL client_min_messages = warning;

SELECT :'owner_password' = '' AS lacks_owner_password, :'service_password' = '' AS lacks_service_password \gset
\if :lacks_owner_password
  DO $$ BEGIN RAISE 'policy_owner would have no password: name a file that has one in POSTGRES_PASSWORD_FILE'; END $$;
\elif :lacks_service_password
  DO $$ BEGIN RAISE 'policy_service would have no password: name a password file with a line for it in SERVICE_PGPASS'; END $$;
\endif

-- The first import creates the table. Its owner can rewrite the history, so nobody uses this role for an edit.
CREATE ROLE policy_owner LOGIN;
CREATE ROLE policy_service LOGIN;
-- Each person and each pipeline gets a login of its own in this role, since the history names that login.
CREATE ROLE policy_editors;

-- On PostgreSQL 14, and after an upgrade from it, every login could create the policy's table.
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
GRANT CREATE ON SCHEMA public TO policy_owner;
GRANT USAGE ON SCHEMA public TO policy_owner, policy_service, policy_editors;
GRANT CONNECT ON DATABASE :"DBNAME" TO policy_owner, policy_service, policy_editors;

-- Without the right to them, GRANT and REVOKE only warn.
DO $$
DECLARE
  stranger name := (SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = to_regclass('public.dstack_policy'));
BEGIN
  IF stranger <> current_user THEN
    RAISE 'public.dstack_policy exists already, and belongs to %: drop it, or make the roles by hand', stranger;
  END IF;
  IF NOT has_schema_privilege('policy_owner', 'public', 'CREATE') OR EXISTS (
    SELECT FROM unnest('{policy_owner, policy_service, policy_editors}'::name[]) AS role
    WHERE NOT (has_schema_privilege(role, 'public', 'USAGE') AND has_database_privilege(role, current_database(), 'CONNECT'))
  ) THEN
    RAISE 'the roles did not get their rights: run this as the owner of the database and of its schema public';
  END IF;
  IF has_schema_privilege('public', 'public', 'CREATE') THEN
    RAISE WARNING 'every login can still create tables here: have the owner of the schema run REVOKE CREATE ON SCHEMA public FROM PUBLIC, and GRANT CREATE ON SCHEMA public TO policy_owner';
  END IF;
END $$;

-- The server logs a statement that fails, so the passwords come after all that is likely to.
ALTER ROLE policy_owner PASSWORD :'owner_password';
ALTER ROLE policy_service PASSWORD :'service_password';

-- An administrator who is no superuser can act for a role only as its member.
GRANT policy_owner TO SESSION_USER;
SET LOCAL ROLE policy_owner;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO policy_service;
ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT ON TABLES TO policy_editors;
COMMIT;
