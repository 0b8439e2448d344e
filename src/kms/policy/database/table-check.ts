// Whether `public.dstack_policy` is the team's table. Where every login may create objects in `public`, a stranger can take that name first.
import { z } from 'zod';
import { CommandError } from '../../../lib/errors/command-error.js';

/** True for the login itself, for administrators, for the roles of roles.sql, and for a role with a grant of its own on the schema. */
const isTrusted = (role: string): string => `(
  pg_get_userbyid(${role}) IN (session_user, current_user) OR
  EXISTS (SELECT FROM trusted WHERE pg_has_role(${role}, trusted.role, 'MEMBER')))`;

/** It reads only catalogs, so no code of the table runs. It has no row if the table is missing. */
export const INSPECTION = `
  WITH creators AS (
    SELECT grantee FROM pg_namespace, aclexplode(nspacl) WHERE nspname = 'public' AND privilege_type = 'CREATE'
  ), trusted (role) AS (
    SELECT grantee FROM creators WHERE grantee <> 0
    UNION SELECT nspowner FROM pg_namespace WHERE nspname = 'public'
    UNION SELECT to_regrole(name)::oid
      FROM unnest(ARRAY['pg_database_owner', 'policy_owner', 'policy_editors', 'policy_service']) AS name
  )
  SELECT t.oid::text AS oid,
    pg_get_userbyid(t.relowner) AS owner,
    ${isTrusted('t.relowner')} AS "hasTrustedOwner",
    t.relkind IN ('r', 'p') AS "isTable",
    EXISTS (SELECT FROM creators WHERE grantee = 0) AS "isSchemaOpen",
    EXISTS (SELECT FROM creators WHERE grantee = to_regrole('policy_owner')::oid) OR EXISTS (
      SELECT FROM pg_default_acl, aclexplode(defaclacl) AS given
      WHERE defaclrole = to_regrole('policy_owner')::oid
        OR (defaclrole IN (SELECT grantee FROM creators) AND pg_get_userbyid(given.grantee) = current_user)
    ) AS "hasPreparedOwner",
    row_security_active(t.oid) AS "hasRowSecurity",
    EXISTS (
      SELECT FROM pg_policy, unnest(polroles) AS role
      WHERE polrelid = t.oid AND polcmd IN ('r', '*') AND strpos(polqual::text, '{VAR ') > 0
        AND CASE WHEN role = 0 THEN true ELSE pg_has_role(role, 'USAGE') END
    ) AS "hasRowFilter",
    current_setting('session_replication_role') = 'replica' AS "skipsTriggers",
    (
      SELECT pg_describe_object(refclassid, refobjid, 0) || ', which belongs to ' || pg_get_userbyid(used.owner)
      FROM pg_depend, LATERAL (
        SELECT proowner FROM pg_proc WHERE tableoid = refclassid AND oid = refobjid
        UNION ALL SELECT oprowner FROM pg_operator WHERE tableoid = refclassid AND oid = refobjid
        UNION ALL SELECT typowner FROM pg_type WHERE tableoid = refclassid AND oid = refobjid
      ) AS used (owner)
      WHERE (classid, objid) IN (
        SELECT t.tableoid, t.oid
        UNION ALL SELECT tableoid, oid FROM pg_trigger WHERE tgrelid = t.oid
        UNION ALL SELECT tableoid, oid FROM pg_constraint WHERE conrelid = t.oid
      ) AND NOT pg_has_role(used.owner, t.relowner, 'MEMBER') AND NOT ${isTrusted('used.owner')}
      LIMIT 1
    ) AS "foreignCode"
  FROM pg_class AS t WHERE t.oid = to_regclass('public.dstack_policy')`;

export const factsSchema = z.object({
  oid: z.string().regex(/^\d+$/),
  owner: z.string(),
  hasTrustedOwner: z.boolean(),
  isTable: z.boolean(),
  /** Every login may create objects in `public`. */
  isSchemaOpen: z.boolean(),
  /**
   * `policy_owner` has grants in this very database, or a role with a grant of its own on the schema gives its new tables to
   * this login. A stranger can bring neither about.
   */
  hasPreparedOwner: z.boolean(),
  hasRowSecurity: z.boolean(),
  /** A row security policy for this login looks at a row's content. */
  hasRowFilter: z.boolean(),
  skipsTriggers: z.boolean(),
  /** Something that an INSERT would run, and that a stranger can have written. */
  foreignCode: z.string().nullable(),
});

export type TableFacts = z.infer<typeof factsSchema>;

const CLOSE_SCHEMA = 'run REVOKE CREATE ON SCHEMA public FROM PUBLIC as an administrator';

export const openSchemaWarning = ({ owner }: TableFacts): string =>
  `every login of the policy database may create tables, and so could supply the policy whenever dstack_policy is missing. Check that its owner ${owner} is yours, and ${CLOSE_SCHEMA}`;

/**
 * An owner who has only the grant of PUBLIC passes, unless another owner is known to be the right one.
 * @param earlier the table that this process has accepted before
 * @throws CommandError REFUSED
 */
export function assertReadable(table: TableFacts, earlier: TableFacts | undefined): void {
  const { owner } = table;
  if (!table.isTable) throw refused(`is no table, and belongs to ${owner}. Drop it, and ${CLOSE_SCHEMA}`);
  if (table.hasRowSecurity && table.hasRowFilter)
    throw refused('has row security that can hide a revision. Disable row level security for that table');
  const hasChangedHands = earlier !== undefined && earlier.oid !== table.oid && earlier.owner !== owner;
  if (table.isSchemaOpen && !table.hasTrustedOwner && (table.hasPreparedOwner || hasChangedHands))
    throw refused(
      `belongs to ${owner}, who had only the right of every login to create it. Drop it unless that role is yours, and then ${CLOSE_SCHEMA}`,
    );
}

/** @throws CommandError REFUSED */
export function assertWritable({ owner, hasTrustedOwner, foreignCode }: TableFacts, isEmpty: boolean): void {
  if (isEmpty && !hasTrustedOwner)
    throw refused(
      `exists already and belongs to ${owner}, so nothing was stored. Log in as that role if it is yours, or else drop the table`,
    );
  if (foreignCode !== null)
    throw refused(`uses ${foreignCode}, so nothing was stored. Check its definition, and make ${owner} its owner`);
}

const refused = (text: string): CommandError => new CommandError('REFUSED', `public.dstack_policy ${text}`);
