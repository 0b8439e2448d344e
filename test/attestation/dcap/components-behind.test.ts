import { expect, it } from 'vitest';
import { platformBehind } from '../../../src/attestation/dcap/components-behind.ts';
import { parseTcbInfo } from '../../../src/attestation/dcap/tcb-info.ts';
import { judgeEvidence } from '../../../src/attestation/index.ts';
import { NO_SOURCES } from '../../../src/attestation/sources.ts';
import { parseQuote, type TdReport } from '../../../src/attestation/tdx/quote.ts';
import { DEVELOPMENT_MACHINE } from '../../../src/simulator/tdx/tdx-machine.ts';
import { tdxHost } from '../../support/attestation/tdx-hosts.ts';
import { verifyQuote } from '../../support/attestation/verify-quote.ts';
import { NOW, pki, signedCollateral } from '../../support/signed-collateral.ts';

const { quote } = tdxHost(5);
const tcbDate = '2025-01-01T00:00:00Z';

/** The simulated machine's own level, with some SVNs raised. */
function level(tcbStatus: string, { sgx = 3, tdx = 3, pcesvn = 13, module = 3 } = {}) {
  const list = (svns: Uint8Array): object[] => Array.from(svns, (svn) => ({ svn }));
  const sgxtcbcomponents = list(DEVELOPMENT_MACHINE.cpuSvn).with(0, {
    svn: sgx,
    category: 'BIOS',
    type: 'Early Microcode Update',
  });
  const tdxtcbcomponents = list(DEVELOPMENT_MACHINE.teeTcbSvn)
    .with(0, { svn: module })
    .with(2, { svn: tdx, category: 'OS/VMM', type: '\n' });
  return { tcb: { sgxtcbcomponents, pcesvn, tdxtcbcomponents }, tcbDate, tcbStatus };
}

async function refusal(tcbLevels: readonly object[], qeLevels?: Readonly<Record<string, number>>) {
  let collateral = signedCollateral(NOW, { tcbLevels });
  if (qeLevels !== undefined) {
    const levels = Object.entries(qeLevels).map(([tcbStatus, isvsvn]) => ({ tcb: { isvsvn }, tcbDate, tcbStatus }));
    const qeIdentity = JSON.stringify({ ...(JSON.parse(collateral.qeIdentity) as object), tcbLevels: levels });
    collateral = { ...collateral, qeIdentity, qeIdentitySignature: pki.keys.tcbSigner.sign(Buffer.from(qeIdentity)) };
  }
  const sources = { ...NO_SOURCES, collateral: { getCollateral: async () => collateral } };
  return (await judgeEvidence(quote, { at: new Date(NOW * 1000), roots: [pki.root], sources })).refusal?.message;
}

it('an outdated machine is told what the nearest current level needs', async () => {
  const levels = [
    level('UpToDate', { sgx: 9, tdx: 9, pcesvn: 15 }),
    level('UpToDate', { sgx: 4, tdx: 5, pcesvn: 14 }),
    level('OutOfDate'),
  ];
  expect(await refusal(levels, { UpToDate: 6, OutOfDate: 1 })).toBe(
    'TCB status OutOfDate is not accepted; behind: TDX component 3 (OS/VMM) SVN 3 < 5, ' +
      'SGX component 1 (BIOS, Early Microcode Update) SVN 3 < 4, PCESVN 13 < 14, quoting enclave SVN 4 < 6',
  );
});

it('so is a machine below every level, or at a revoked one', async () => {
  const current = level('SWHardeningNeeded', { pcesvn: 14 });
  expect(await refusal([current])).toBe('No matching TCB level found; behind: PCESVN 13 < 14');
  expect(await refusal([current, level('Revoked')])).toBe('TCB status is invalid: Revoked; behind: PCESVN 13 < 14');
  expect(await refusal([current], { UpToDate: 5 })).toMatch(/; behind: quoting enclave SVN 4 < 5$/);
});

it('nothing is behind at the best level that there is', async () => {
  expect(await refusal([level('SWHardeningNeeded')])).toBe('TCB status SWHardeningNeeded is not accepted');
  expect(verifyQuote(quote, signedCollateral(), { now: NOW, root: pki.root }).tcb.behind).toEqual([]);
});

it('a TDX module with an identity is compared with that, and an update since the launch is named', () => {
  const tcbLevels = [{ tcb: { isvsvn: 6 }, tcbDate, tcbStatus: 'UpToDate' }];
  const identity = {
    id: 'TDX_01',
    mrsigner: '0'.repeat(96),
    attributes: '0'.repeat(16),
    attributesMask: 'F'.repeat(16),
    tcbLevels,
  };
  const { tcbInfo } = signedCollateral(NOW, {
    tcbLevels: [level('UpToDate', { module: 9 })],
    tdxModuleIdentities: [identity],
  });
  const svns = (module: number): Uint8Array => DEVELOPMENT_MACHINE.teeTcbSvn.with(0, module).with(1, 1);
  const behind = (teeTcbSvn2: Uint8Array | null): readonly string[] =>
    platformBehind(
      parseTcbInfo(tcbInfo),
      { ...DEVELOPMENT_MACHINE, ppid: pki.ppid },
      { ...(parseQuote(quote).report as TdReport), teeTcbSvn: svns(4), teeTcbSvn2 },
    );
  expect([behind(null), behind(svns(7))]).toEqual([
    ['TDX module SVN 4 < 6'],
    ['TDX module SVN 4 < 6 at launch (now 7)'],
  ]);
});

it.each([
  ['warning', { acceptedTcbStatuses: ['OutOfDate'], acceptedAdvisoryIds: ['INTEL-SA-1'] }],
  ['failed', {}],
  ['failed', { acceptedTcbStatuses: ['OutOfDate'] }],
])('the %s row of a verdict says once what is behind', async (result, tcb) => {
  const tcbLevels = [level('UpToDate', { pcesvn: 14 }), { ...level('OutOfDate'), advisoryIDs: ['INTEL-SA-1'] }];
  const sources = { ...NO_SOURCES, collateral: { getCollateral: async () => signedCollateral(NOW, { tcbLevels }) } };
  const { rows } = await judgeEvidence(quote, { at: new Date(NOW * 1000), roots: [pki.root], sources, tcb });
  const row = rows.find(({ name }) => name === 'firmware');
  expect([row?.result, row?.detail.match(/behind: PCESVN 13 < 14/g)?.length]).toEqual([result, 1]);
});
