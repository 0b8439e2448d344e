// Whole answers of Phala Cloud and of a gateway, from real machines.
import { expect, it } from 'vitest';
import { verifyOn } from '../../../support/cli/verify-files.ts';
import { capture } from '../../../support/conformance.ts';

const GIVEN = { collateral: 'collateral.json', at: '2026-12-30T10:00' };
const verify = verifyOn((name) => capture(`reports-0.8/answers/${name}`));

it("finds the application and the OS image in the answer of Phala's command", async () => {
  const osImage = '4771a29e03e93f0e2d5e37174cd8bb1112942c9689deb36b16c5df9e183d8623';
  expect(await verify({ ...GIVEN, file: 'phala-cli.json', osImage })).toMatchObject({
    exit: 0,
    verdict: {
      summary: expect.stringContaining('operating system as expected'),
      claims: { runtimeEvents: expect.arrayContaining([expect.stringMatching(/^compose-hash=b3ef3745\w+0bfbc$/)]) },
    },
  });
});

it("cuts a gateway's evidence out, and not its long public key", async () => {
  const { exit, err } = await verify({ ...GIVEN, file: 'gateway.json', json: false });
  expect([exit, err.join()]).toEqual([2, expect.stringContaining('Evidence is at .attestation.evidence: ')]);
});
