// The definition of the policy's table (spec/policy-revisions.md section 4).

const TRIGGER = `
  BEGIN
    IF TG_OP OPERATOR(pg_catalog.<>) 'INSERT' THEN
      RAISE EXCEPTION 'dstack_policy takes only new revisions';
    END IF;
    IF pg_catalog.current_setting('synchronous_commit') OPERATOR(pg_catalog.<>) 'remote_apply' THEN
      PERFORM pg_catalog.set_config('synchronous_commit', 'on', true);
    END IF;
    NEW.author := session_user;
    NEW.created_at := pg_catalog.clock_timestamp();
    RETURN NEW;
  END `;

/**
 * A unique parent makes the rows one line. The trigger sets the author and the time, so that an editor cannot choose
 * them. It also makes the commit wait for a synchronous standby, whatever the editor's own setting is.
 * Its names are resolved by each editor's search_path, so they have their schema. A replaced function would keep its owner.
 */
export const CREATE = `
  CREATE TABLE public.dstack_policy (
    revision bigint PRIMARY KEY CHECK (revision BETWEEN 1 AND 4294967295),
    parent bigint NOT NULL UNIQUE CHECK (parent >= 0 AND parent < revision),
    given_up bigint NOT NULL CHECK (given_up >= 0 AND given_up < revision),
    hash text NOT NULL CHECK (hash ~ '^[0-9a-f]{64}$'),
    author text NOT NULL,
    created_at timestamptz NOT NULL,
    document text NOT NULL CHECK (octet_length(document) <= 16777216)
  );
  CREATE OR REPLACE FUNCTION public.dstack_policy_append() RETURNS trigger LANGUAGE plpgsql AS $$${TRIGGER}$$;
  ALTER FUNCTION public.dstack_policy_append() OWNER TO CURRENT_USER;
  CREATE TRIGGER append BEFORE INSERT ON public.dstack_policy
    FOR EACH ROW EXECUTE FUNCTION public.dstack_policy_append();
  CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON public.dstack_policy
    FOR EACH STATEMENT EXECUTE FUNCTION public.dstack_policy_append()`;

/** True for the source of the trigger's function, in either form that a database may have. */
export function isOurTrigger(source: string): boolean {
  return [TRIGGER, TRIGGER.replaceAll('OPERATOR(pg_catalog.<>)', '<>')].some((one) => words(one) === words(source));
}

const words = (sql: string): string => sql.trim().replaceAll(/\s+/g, ' ');
