// The reasons of refusals. No service needs their explanations, so those are in reasons/ and in no build.
import { assertListedOnce, codes, type Page, table } from './page.ts';
import { COLLATERAL } from './reasons/collateral.ts';
import { diagnosticsTable } from './reasons/diagnostics.ts';
import { GPUS } from './reasons/gpus.ts';
import { LOCAL } from './reasons/local.ts';
import { POLICY } from './reasons/policy.ts';
import { VERIFICATION } from './reasons/verification.ts';
import type { Reason, Row } from './reasons/row.ts';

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
