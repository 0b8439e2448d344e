import { expect, it } from 'vitest';
import { judgeEvidence, recordedSources } from '../../../../src/attestation/index.js';
import { capture, captureText } from '../../../support/conformance.js';

const judge = (quote: string, collateral: string) =>
  judgeEvidence(capture(quote), { at: new Date(1_782_892_427_000), sources: recordedSources(captureText(collateral)) });

it.each([
  ['other-machine.quote', 'collateral.json'],
  ['other-machine.quote', 'collateral-with-chain.json'],
  ['type3.quote', 'collateral-with-chain.json'],
])('%s with %s is up to date', async (quote, collateral) => {
  const { refusal, claims } = await judge(`reports/tdx/${quote}`, `reports/tdx/${collateral}`);
  expect([refusal, claims['tcbStatus']]).toEqual([null, 'UpToDate']);
});

it('out-of-date.quote is refused with the components that are behind', async () => {
  const { refusal } = await judge('reports/tdx/out-of-date.quote', 'reports/tdx/collateral.json');
  expect(refusal?.message).toMatchInlineSnapshot(
    `"TCB status OutOfDate is not accepted; behind: TDX module SVN 4 < 6, TDX component 3 (OS/VMM, TDX Late Microcode Update) SVN 7 < 8, SGX component 1 (BIOS, Early Microcode Update) SVN 7 < 8, SGX component 2 (OS/VMM, SGX Late Microcode Update) SVN 7 < 8, SGX component 5 (BIOS) SVN 3 < 4, SGX component 8 (OS/VMM, SEAMLDR ACM) SVN 3 < 6"`,
  );
});

it('type3.quote is refused without a certificate', async () => {
  const { refusal } = await judge('reports/tdx/type3.quote', 'reports/tdx/collateral.json');
  expect(refusal).toMatchObject({
    code: 'PCK_CERTIFICATION_UNSUPPORTED',
    message: expect.stringContaining('no certificate'),
  });
});

it("type3.quote is not called forged for another machine's chain", async () => {
  const { refusal } = await judge('reports/tdx/type3.quote', 'field/answers/collateral.json');
  expect(refusal).toMatchObject({ code: 'COLLATERAL_REJECTED', message: expect.stringContaining('another machine') });
});
