import { expect, it } from 'vitest';
import { judgeEvidence, recordedSources } from '../../../../src/attestation/index.js';
import { capture, captureText } from '../../../support/conformance.js';

const judge = (quote: string, collateral: string, at = 1_782_892_427) =>
  judgeEvidence(capture(quote), { at: new Date(at * 1000), sources: recordedSources(captureText(collateral)) });

it.each([
  ['other-machine.quote', 'collateral.json'],
  ['other-machine.quote', 'collateral-with-chain.json'],
  ['type3.quote', 'collateral-with-chain.json'],
])('%s with %s is up to date', async (quote, collateral) => {
  const { refusal, claims } = await judge(`reports/tdx/${quote}`, `reports/tdx/${collateral}`);
  expect([refusal, claims['tcbStatus']]).toEqual([null, 'UpToDate']);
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
