// Whether `public.dstack_policy` is the team's table. Where every login may create objects in `public`, a stranger can take that name first.
import { z } from 'zod';
import { CommandError } from '../../lib/errors/command-error.ts';
import { isOurTrigger } from './table-definition.ts';

/** Administrators, the roles of roles.sql, and each role with a grant of its own on the schema. */
const TRUSTED_ROLES = `
  WITH creators AS (
    SELECT grantee FROM pg_namespace, aclexplode(nspacl) WHERE nspname = 'public' AND privilege_type = 'CREATE'
  ), trusted (role) AS (
    SELECT grantee FROM creators WHERE grantee <> 0
    UNION SELECT nspowner FROM pg_namespace WHERE nspname = 'public'
    UNION SELECT to_regrole(name)::oid
      FROM unnest(ARRAY['pg_database_owner', 'policy_owner', 'policy_editors', 'policy_service']) AS name
  )`;

/** True for the login itself, and for the members of a trusted role. */
const isTrusted = (role: string): string => `(
  pg_get_userbyid(${role}) IN (session_user, current_user) OR
  EXISTS (SELECT FROM trusted WHERE pg_has_role(${role}, trusted.role, 'MEMBER')))`;

/** It reads only catalogs, so no code of the table runs. It has no row if the table is missing. */
export const INSPECTION = `${TRUSTED_ROLES}
  SELECT t.oid::text AS oid,
    pg_get_userbyid(t.relowner) AS owner,
    ${isTrusted('t.relowner')} AS "hasTrustedOwner",
    t.relkind = 'r' AS "isTable",
    EXISTS (SELECT FROM creators WHERE grantee = 0) AS "isSchemaOpen",
    EXISTS (SELECT FROM creators WHERE grantee = to_regrole('policy_owner')::oid)
      OR EXISTS (SELECT FROM pg_default_acl WHERE defaclrole = to_regrole('policy_owner')::oid) AS "hasPreparedOwner",
    has_any_column_privilege('public', t.oid, 'INSERT') AS "isOpenToEdits",
    row_security_active(t.oid) AS "hasRowSecurity",
    EXISTS (
      SELECT FROM pg_policy, unnest(polroles) AS role
      WHERE polrelid = t.oid AND polcmd IN ('r', '*') AND strpos(polqual::text, '{VAR ') > 0
        AND CASE WHEN role = 0 THEN true ELSE pg_has_role(role, 'USAGE') END
    ) AS "hasRowFilter",
    current_setting('session_replication_role') = 'replica' AS "skipsTriggers"
  FROM pg_class AS t WHERE t.oid = to_regclass('public.dstack_policy')`;

/** It has a row if a stranger can log in and act as the table's owner. */
export const STRANGE_OWNER = `${TRUSTED_ROLES}
  SELECT FROM pg_class AS t, pg_roles AS login
  WHERE t.oid = to_regclass('public.dstack_policy')
    AND login.rolcanlogin AND pg_has_role(login.oid, t.relowner, 'MEMBER') AND NOT ${isTrusted('login.oid')}
  LIMIT 1`;

/** All that an INSERT would run, and that a stranger can have written. An audit trigger from another schema is the owner's choice. */
export const FOREIGN_CODE = `${TRUSTED_ROLES}
  SELECT pg_describe_object(refclassid, refobjid, 0) || ', which belongs to ' || pg_get_userbyid(used.owner) AS name, used.source
  FROM pg_class AS t, pg_depend, LATERAL (
    SELECT proowner, pronamespace, CASE WHEN proconfig IS NULL AND NOT prosecdef THEN prosrc END
      FROM pg_proc WHERE tableoid = refclassid AND oid = refobjid
    UNION ALL SELECT oprowner, oprnamespace, NULL FROM pg_operator WHERE tableoid = refclassid AND oid = refobjid
    UNION ALL SELECT typowner, typnamespace, NULL FROM pg_type WHERE tableoid = refclassid AND oid = refobjid
  ) AS used (owner, namespace, source)
  WHERE t.oid = to_regclass('public.dstack_policy') AND (classid, objid) IN (
    SELECT t.tableoid, t.oid
    UNION ALL SELECT tableoid, oid FROM pg_trigger WHERE tgrelid = t.oid AND used.namespace = t.relnamespace
    UNION ALL SELECT tableoid, oid FROM pg_constraint WHERE conrelid = t.oid
    UNION ALL SELECT tableoid, oid FROM pg_attrdef WHERE adrelid = t.oid
    UNION ALL SELECT tableoid, oid FROM pg_rewrite WHERE ev_class = t.oid
    UNION ALL SELECT t.tableoid, indexrelid FROM pg_index WHERE indrelid = t.oid
  ) AND NOT pg_has_role(used.owner, t.relowner, 'MEMBER') AND NOT ${isTrusted('used.owner')}`;

export const foreignCodeSchema = z.array(z.object({ name: z.string(), source: z.string().nullable() }));

export const factsSchema = z.object({
  oid: z.string().regex(/^\d+$/),
  owner: z.string(),
  hasTrustedOwner: z.boolean(),
  isTable: z.boolean(),
  /** Every login may create objects in `public`. */
  isSchemaOpen: z.boolean(),
  /** `policy_owner` has grants in this very database, which a stranger cannot bring about. */
  hasPreparedOwner: z.boolean(),
  /** Every login may add a revision. */
  isOpenToEdits: z.boolean(),
  hasRowSecurity: z.boolean(),
  /** A row security policy for this login looks at a row's content. */
  hasRowFilter: z.boolean(),
  skipsTriggers: z.boolean(),
});

export type TableFacts = z.infer<typeof factsSchema>;

const CLOSE_SCHEMA = 'run REVOKE CREATE ON SCHEMA public FROM PUBLIC as an administrator';

export const openSchemaWarning = ({ owner }: TableFacts): string =>
  `every login of the policy database may create tables, and so could supply the policy whenever dstack_policy is missing. Check that its owner ${owner} is yours, and ${CLOSE_SCHEMA}`;

export const OPEN_TABLE_WARNING =
  'every login of the policy database may add revisions, and so controls every key. Run REVOKE ALL ON public.dstack_policy FROM PUBLIC as its owner, and read `dstack policy history`';

/** @throws CommandError REFUSED */
export function assertReadable(table: TableFacts): void {
  if (!table.isTable) throw refused(`is no table, and belongs to ${table.owner}. Drop it, and ${CLOSE_SCHEMA}`);
  if (table.hasRowSecurity && table.hasRowFilter)
    throw refused('has row security that can hide a revision. Disable row level security for that table');
}

/**
 * An owner who has only the grant of PUBLIC passes, unless another owner is known to be the right one.
 * @param earlier the table that this process has accepted before
 */
export function hasUnexpectedOwner(table: TableFacts, earlier: TableFacts | undefined): boolean {
  const hasChangedHands = earlier !== undefined && earlier.oid !== table.oid && earlier.owner !== table.owner;
  return table.isSchemaOpen && !table.hasTrustedOwner && (table.hasPreparedOwner || hasChangedHands);
}

export const strangersTable = ({ owner }: TableFacts): CommandError =>
  refused(
    `belongs to ${owner}, who had only the right of every login to create it. If that role is yours, ${CLOSE_SCHEMA}. Otherwise drop the table first`,
  );

/** @throws CommandError REFUSED */
export function assertWritable(
  { owner, hasTrustedOwner }: TableFacts,
  foreignCode: z.infer<typeof foreignCodeSchema>,
  isEmpty: boolean,
  warn: (text: string) => void,
): void {
  if (isEmpty && !hasTrustedOwner)
    throw refused(
      `exists already and belongs to ${owner}, so nothing was stored. Log in as that role if it is yours, or else drop the table`,
    );
  for (const { name, source } of foreignCode)
    if (source === null || !isOurTrigger(source))
      throw refused(`uses ${name}, so nothing was stored. Check its definition, and make ${owner} its owner`);
  const [ours] = foreignCode;
  if (ours !== undefined)
    warn(`public.dstack_policy uses ${ours.name}. That role could change it, so make ${owner} its owner`);
}

const refused = (text: string): CommandError => new CommandError('REFUSED', `public.dstack_policy ${text}`);
