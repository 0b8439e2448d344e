// The reasons of refusals. No service needs their explanations, so those are in reasons/ and in no build.
import { assertListedOnce, codes, type Page, table } from './page.js';
import { COLLATERAL } from './reasons/collateral.js';
import { diagnosticsTable } from './reasons/diagnostics.js';
import { GPUS } from './reasons/gpus.js';
import { LOCAL } from './reasons/local.js';
import { POLICY } from './reasons/policy.js';
import { VERIFICATION } from './reasons/verification.js';
import type { Reason, Row } from './reasons/row.js';

const PARTS = { policy: POLICY, collateral: COLLATERAL, verification: VERIFICATION, GPUs: GPUS, local: LOCAL };

type Explained = (typeof PARTS)[keyof typeof PARTS][number]['codes'][number];
type None<Codes extends never> = Codes;
/** The type checker names here each reason that has no row. */
export type Unexplained = None<Exclude<Reason, Explained>>;

const parts = Object.entries<readonly Row[]>(PARTS);
assertListedOnce(parts.flatMap(([, rows]) => rows.flatMap((row) => row.codes)));

const tableOf = (rows: readonly Row[]): string =>
  table(
    ['reason', 'cause and remedy'],
    rows.map((row) => [codes(row.codes), row.text]),
  );

export const page: Page = {
  path: 'docs/reference/refusals.md',
  parts: { ...Object.fromEntries(parts.map(([name, rows]) => [name, tableOf(rows)])), diagnostics: diagnosticsTable },
};
