import { expect, it } from 'vitest';
import { readRoot } from '../../../../src/attestation/roots/given-roots.ts';
import { vendorRoots } from '../../../../src/attestation/roots/vendor-roots.ts';
import { captureJson } from '../../../support/conformance.ts';
import { startTestVerifier } from '../../../support/verifier/running-verifier.ts';

interface Answer {
  readonly is_valid: boolean;
  readonly details: object;
  readonly reason: string | null;
}

const {
  at,
  tdx_root: root,
  collateral,
  cases,
} = captureJson<{
  at: number;
  tdx_root: string;
  collateral: object;
  cases: { name: string; request: object; status: number; answer: Answer }[];
}>('verifier/recorded.json');

it.each(cases)("POST /verify answers as upstream's dstack-verifier did: $name", async ({ request, status, answer }) => {
  const { post } = await startTestVerifier({
    clock: () => at,
    roots: { ...vendorRoots(), tdx: readRoot(Buffer.from(root), 'tdx_root').raw },
    collateral: JSON.stringify(collateral),
  });
  // We also compute the ACPI tables of a lite machine, and only the stage in a reason is upstream's text.
  // These answers are older than the member app_epoch.
  const details = { app_epoch: null, ...answer.details, acpi_tables_verified: answer.is_valid };
  const reason: unknown = answer.reason && expect.stringMatching(`^${answer.reason.split(':')[0]}: .`);
  expect(await post('/verify', request)).toEqual({ status, json: { ...answer, details, reason } });
});
