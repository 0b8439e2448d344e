// The SQL that the database runs once, on its empty data folder and after roles.sql.
import { createHmac, hash, pbkdf2Sync, randomBytes } from 'node:crypto';
import type { NewRevision } from '../../../policy-service/database/policy-table.ts';
import { CREATE } from '../../../policy-service/database/table-definition.ts';

/** PostgreSQL's default. The password is random, so more would gain nothing. */
const ITERATIONS = 4096;

/** @param editor has no quotation mark */
export function firstStartSql(editor: string, password: string, first: NewRevision): string {
  const document = `convert_from(decode('${Buffer.from(first.document).toString('base64')}', 'base64'), 'UTF8')`;
  return `-- Creates the first editor, and imports revision ${first.number}. It does both or nothing. Run it as a superuser, after roles.sql.
\\set ON_ERROR_STOP on
BEGIN;
CREATE ROLE "${editor}" LOGIN IN ROLE policy_editors PASSWORD '${scramVerifier(password)}';
SET LOCAL SESSION AUTHORIZATION policy_owner;
${CREATE};
INSERT INTO public.dstack_policy (revision, parent, given_up, hash, document)
  VALUES (${first.number}, 0, ${first.givenUp}, '${first.hash}', ${document});
COMMIT;
`;
}

/** What PostgreSQL stores of a password (RFC 5802 and 5803). The editor's password itself never reaches the server. */
function scramVerifier(password: string): string {
  const salt = randomBytes(16);
  const salted = pbkdf2Sync(password, salt, ITERATIONS, 32, 'sha256');
  const keyFor = (purpose: string): Buffer => createHmac('sha256', salted).update(purpose).digest();
  const keys = `${hash('sha256', keyFor('Client Key'), 'base64')}:${keyFor('Server Key').toString('base64')}`;
  return `SCRAM-SHA-256$${ITERATIONS}:${salt.toString('base64')}$${keys}`;
}
