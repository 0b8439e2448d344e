import { expect, it, onTestFinished } from 'vitest';
import { answersOfCollateral } from '../../../../src/attestation/dcap/answers-of-collateral.ts';
import { parseCollateralJson } from '../../../../src/attestation/dcap/collateral-format.ts';
import { judgeEvidence, publicServices, recordedSources } from '../../../../src/attestation/index.ts';
import { capture, captureText } from '../../../support/conformance.ts';
import { startFakeServer } from '../../../support/http-fake.ts';
import { OTHER_DEMANDS } from '../../../support/verifier/one-check.ts';

const AT = new Date(1_782_892_427_000);
const judge = (quote: string, collateral: string) =>
  judgeEvidence(capture(quote), { accept: OTHER_DEMANDS, at: AT, sources: recordedSources(captureText(collateral)) });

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

it('a quote with the collateral of another kind of machine is told so', async () => {
  const { refusal } = await judgeEvidence(capture('images/tdx-lite-getquote.json'), {
    accept: OTHER_DEMANDS,
    at: new Date('2026-08-14T00:00Z'),
    sources: recordedSources(captureText('field/answers/collateral.json')),
  });
  expect(refusal).toMatchObject({
    code: 'FMSPC_MISMATCH',
    message: expect.stringContaining('another kind of machine'),
  });
});

it('type3.quote is up to date with a PCCS that has its certificate', async () => {
  const collateral = parseCollateralJson(captureText('reports/tdx/collateral-with-chain.json'));
  const answers = answersOfCollateral(
    collateral,
    { tee: 'tdx', fmspc: Buffer.from('00806F050000', 'hex'), ca: 'platform' },
    '',
  );
  const [leaf, ...issuers] = (collateral.pckCertificateChain ?? '').split(/(?=-----BEGIN)/);
  const level = '08080202040100060000000000000000';
  const pccs = await startFakeServer();
  onTestFinished(() => pccs.close());
  pccs.respond = ({ url = '' }, response) => {
    const found = answers.find((answer) => answer.url === url);
    if (found !== undefined) return void response.writeHead(200, found.headers).end(found.body);
    if (!url.endsWith(`&cpusvn=${level}&pcesvn=0B00&pceid=0000`)) return void response.writeHead(404).end();
    const chain = encodeURIComponent(issuers.join(''));
    response.writeHead(200, { 'SGX-TCBm': `${level}0B00`, 'SGX-PCK-Certificate-Issuer-Chain': chain }).end(leaf);
  };
  const sources = publicServices(fetch, { pccsUrl: pccs.url });
  const { refusal, claims } = await judgeEvidence(capture('reports/tdx/type3.quote'), {
    accept: OTHER_DEMANDS,
    at: AT,
    sources,
  });
  expect([refusal, claims['tcbStatus']]).toEqual([null, 'UpToDate']);
});
