import { globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';

const root = fileURLToPath(new URL('../../', import.meta.url));
const UNIONS =
  'src/lib/errors/{codes/*,{appraisal,audit-log,collateral,evidence-source,key-store,kms-client,policy}-error}.ts';

test('docs/reference/refusals.md explains every code of a refusal once, and no other', () => {
  const known = globSync(UNIONS, { cwd: root }).flatMap((path) => codesIn(readFileSync(root + path, 'utf8')));
  expect(known).toEqual(expect.arrayContaining(['DEBUG_MODE', 'COLLATERAL_REJECTED', 'TCB_REVOKED', 'STORE_LOCKED']));
  const rows = readFileSync(`${root}docs/reference/refusals.md`, 'utf8').matchAll(/^\| (`.*?) \|/gm);
  const explained = [...rows].flatMap(([, reasons = '']) => reasons.replaceAll('`', '').split(', '));
  expect(explained.toSorted()).toEqual([...new Set(known)].toSorted());
});

/** The members of the unions in a source file, which has no other quoted words in capitals. */
function codesIn(source: string): string[] {
  return [...source.matchAll(/'([A-Z][A-Z0-9_]+)'/g)].map(([, code = '']) => code);
}
