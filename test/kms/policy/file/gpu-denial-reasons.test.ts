import { expect, it } from 'vitest';
import { type BootInfo, bootInfoJson } from '../../../../src/attestation/evidence/boot-info.ts';
import { appDenialReasons } from '../../../../src/kms/policy/file/file-denial-reasons.ts';
import { POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';

const tdx: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: 'a1'.repeat(32),
  osImageHash: '05'.repeat(32),
  mrSystem: 'b2'.repeat(32),
  appId: 'ab'.repeat(20),
  composeHash: 'c0'.repeat(32),
  instanceId: '',
  deviceId: 'dd'.repeat(32),
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const gpus = { count: 4, ccMode: 'on', isProtected: true } as const;
const snp: BootInfo = { ...tdx, teeVariant: 'dstack-amd-sev-snp' };

/** What a policy file that lists the machine has against it. */
function objectionsTo(info: BootInfo, rules: object): readonly object[] {
  const app = { composeHashes: [info.composeHash], allowAnyDevice: true, ...rules };
  const { parts, problems } = POLICY_FORMAT.understand({
    osImages: [info.osImageHash],
    apps: { [info.appId]: app },
  });
  const entry = parts.apps?.get(info.appId);
  if (parts.general === null || typeof entry !== 'object') throw new Error(problems.join());
  return appDenialReasons(info, parts.general, entry);
}

const against = (code: string, text: string, change: object | null = null): object[] => [
  { error: expect.objectContaining({ code, message: expect.stringContaining(text) as string }) as Error, change },
];

it.each<[string, BootInfo, readonly object[]]>([
  ['as many', { ...tdx, gpus }, []],
  ['more', { ...tdx, gpus: { ...gpus, count: 8 } }, []],
  [
    'fewer',
    { ...tdx, gpus: { ...gpus, count: 3 } },
    against('GPU_NOT_ATTESTED', 'measured 3 before', { place: `apps.${tdx.appId}.minimumGpus`, text: '3' }),
  ],
  ['none', tdx, against('GPU_NOT_ATTESTED', 'measured 0 before')],
  ['unprotected ones', { ...tdx, gpus: { ...gpus, isProtected: false } }, against('GPU_NOT_PROTECTED', 'debug mode')],
  ['some that its platform does not measure', snp, against('GPU_NOT_ATTESTED', 'AMD SEV-SNP does not measure them')],
])('a policy that demands 4 GPUs judges a machine with %s', (_, info, objections) => {
  expect(objectionsTo(info, { minimumGpus: 4 })).toEqual(objections);
  expect(objectionsTo(info, {})).toEqual([]);
});

it.each([[-1], [65], [1.5], ['4']])('%j is no number of GPUs', (minimumGpus) => {
  expect(() => objectionsTo(tdx, { minimumGpus })).toThrow('minimumGpus');
});

it('a policy service is told nothing about GPUs', () => {
  expect(bootInfoJson({ ...tdx, gpus })).toEqual(bootInfoJson(tdx));
});

it.each([
  [{ minimumGpus: 1 }, 1],
  [{ minimumGpuVbios: '96.00.9F.00.01' }, 1],
  [{ minimumGpus: 0 }, 0],
])('warns when the policy is read that no stock image can meet %j', (rules, count) => {
  const { warnings } = POLICY_FORMAT.understand({ apps: { [tdx.appId]: rules } });
  expect(warnings).toEqual(Array(count).fill(expect.stringContaining('requirements.gpu_policy')));
});
