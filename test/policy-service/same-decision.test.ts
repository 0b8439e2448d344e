// POLICY_SEED and POLICY_RUNS choose other and more policies.
import { hash } from 'node:crypto';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startPolicyService } from '../../src/policy-service/policy-service.ts';
import type { BootInfo } from '../../src/attestation/evidence/boot-info.ts';
import { type AppAuthorizer, appEpochsBy, type KeyNames } from '../../src/kms/authorization/app-authorizer.ts';
import { isDenial } from '../../src/kms/authorization/denial.ts';
import { FilePolicy } from '../../src/kms/policy/file/file-policy.ts';
import { type AppRules, type GeneralRules, POLICY_FORMAT } from '../../src/kms/policy/file/policy-format.ts';
import { NOBODY } from '../../src/kms/policy/webhook/webhook-generation.ts';
import { createWebhookPolicy } from '../../src/kms/policy/webhook/webhook-policy.ts';
import { WatchedJsonFile } from '../../src/lib/config/watched-json-file.ts';
import { MalformedRules, PolicyError } from '../../src/lib/errors/policy-error.ts';
import { SILENT } from '../../src/lib/log/log.ts';
import { scratch } from '../support/native/addon.ts';

const SEED = process.env['POLICY_SEED'] ?? '1';
const RUNS = Number(process.env['POLICY_RUNS'] ?? 200);
const [A, B, C] = ['aa'.repeat(32), 'bb'.repeat(32), 'cc'.repeat(32)];
const [ONE, TWO] = ['a1'.repeat(20), 'b2'.repeat(20)];
const ROOTS = [A, B, C].map((key) => ({ caPubkey: key, k256Pubkey: key }));
const MILAN = { cpuid: '00a00f11', bootloader: 1, tee: 0, snp: 8, microcode: 9 };
const LISTS = [[B], [`0x${A.toUpperCase()}`, B], []];
const GPU = { ueid: '1', driverVersion: '550.90.07', vbiosVersion: '96.00.9F.00.01' };
const GPUS = { count: 1, ccMode: 'on', isProtected: true };

// The first value of a field is the usual one. A new field does not compile without a row.
type Values<T> = Record<keyof T, readonly unknown[]>;
const GENERAL: Values<GeneralRules> = {
  gatewayAppId: [undefined, 'any', TWO],
  kmsContractAddr: [undefined, ONE],
  chainId: [undefined, 8453],
  appImplementation: [undefined, TWO],
  osImages: [[A], ...LISTS],
  allowedTcbStatuses: [undefined, ['UpToDate', 'OutOfDate'], ['typo']],
  allowedAdvisoryIds: [undefined, ['INTEL-SA-00001']],
  sevSnpTcbRequirements: [undefined, [], [MILAN]],
  rootEpochs: [ROOTS, undefined, ROOTS.slice(0, 1)],
  currentRootEpoch: [undefined, 1, 2],
  leakedRootEpoch: [undefined, 0, 1],
  leakedComposeHashes: [undefined, [B], [A]],
};
const DEVICES = { devices: [[A], undefined, [B]], allowAnyDevice: [false, true, undefined] };
const PLACES = {
  platforms: [undefined, ['tdx'], ['gcp-tdx', 'tdx'], []],
  gcpProjects: [undefined, undefined, ['1'], [2]],
};
const APP: Values<AppRules> = {
  ...PLACES,
  ...DEVICES,
  composeHashes: [[A], ...LISTS],
  currentAppEpoch: [1, undefined, 2],
  rootEpoch: [undefined, 0, 1, 9],
  leak: [undefined, ...[A, B].map((version) => ({ appEpoch: 0, composeHashes: [version] }))],
  osImages: [undefined, ...LISTS],
  launchTickets: [undefined, ...LISTS],
  minimumGpus: [undefined, 1, 2],
  minimumGpuDriver: [undefined, GPU.driverVersion, '560.1.1'],
  minimumGpuVbios: [undefined, GPU.vbiosVersion, '96.00.AF.00.01'],
  requireSessionBinding: [undefined, true, false],
  insecureKeysWithoutProof: [undefined, true, false],
  identityNames: [undefined, ['a.example.com'], ['a.example.com', 'b.example.com']],
  tokenAudiences: [undefined, [], ['vault']],
  declaredKeys: [undefined, [], ['a']],
  enforceDeclaredKeys: [true, undefined, false],
};
const MACHINE: Values<BootInfo> = {
  teeVariant: ['dstack-tdx', 'dstack-gcp-tdx', 'dstack-nitro-enclave', 'dstack-amd-sev-snp', 'dstack-aws-nitro-tpm'],
  mrAggregated: [A, B],
  osImageHash: [A, B, ''],
  mrSystem: [A],
  appId: [ONE, TWO, NOBODY.appId],
  composeHash: [A, B, ''],
  instanceId: ['', ONE],
  deviceId: [A, B],
  keyProviderInfo: ['', '7b7d'],
  tcbStatus: ['UpToDate', 'OutOfDate', ''],
  advisoryIds: [[], ['INTEL-SA-00001']],
  legacyDeviceId: [undefined, A, B],
  gpus: [{ ...GPUS, devices: [GPU] }, undefined, GPUS, { ...GPUS, isProtected: false }],
  gcpProject: ['1', '2', '', undefined],
  launchTicketHash: [A, B, undefined],
};

let draws = 0;
const below = (bound: number): number => hash('sha256', `${SEED}/${draws++}`, 'buffer').readUInt32BE() % bound;
const anyOf = (values: readonly unknown[]): unknown => values[below(values.length)];

function drawn(fields: Record<string, readonly unknown[]>, mayBeBroken = true): object {
  const entries = Object.entries(fields).map(([field, values]) => [field, below(4) === 0 ? anyOf(values) : values[0]]);
  if (mayBeBroken && below(12) === 0) entries.push([anyOf([...Object.keys(fields), 'typo']), anyOf([null, -1, ['z']])]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

function failure(error: unknown): string {
  if (!(error instanceof PolicyError && error.code.startsWith('BACKEND_'))) throw error;
  return 'no decision';
}

async function decision(policy: AppAuthorizer & KeyNames, as: 'app' | 'kms', info: BootInfo, rootEpoch: number | null) {
  try {
    if (as === 'kms') return await policy.authorizeKms(info, 'kms_import_keys', { rootEpoch });
    const allowed = await policy.authorizeApp(info, 'app_get_key', { rootEpoch });
    return { ...allowed, hasKey: await policy.exists(info.appId, 'a') };
  } catch (error) {
    if (!isDenial(error)) return error instanceof MalformedRules ? error.message : failure(error);
    return { code: error.code, text: String(error), advice: policy.advise(as, info, error) };
  }
}

function description(policy: AppAuthorizer): Promise<unknown[]> {
  const minimum = policy.sevSnpTcbRequirements().then((list) => list?.filter(({ cpuid }) => cpuid !== 'ffffffff'));
  const answers = [policy.info(), policy.currentRoot(), appEpochsBy(policy, ONE, ''), policy.appRootEpoch(ONE, '')];
  return Promise.all([...answers, minimum].map((answer) => answer.catch(failure)));
}

it('a file and the service decide alike, through a sequence of good and broken policies', async () => {
  const path = join(await scratch(), 'policy.json');
  writeFileSync(path, '{}');
  let time = 0;
  const now = (): number => time;
  const service = await startPolicyService({ policy: path, host: '127.0.0.1', port: 0, now });
  onTestFinished(() => service.stop());
  const file = new FilePolicy(new WatchedJsonFile({ path, log: SILENT, now }, POLICY_FORMAT));
  const remote = createWebhookPolicy({ url: service.url, version: '0.4.0', now });
  const seen: unknown[] = [];
  for (let run = 0; run < RUNS; run++) {
    expect(await description(remote), `seed ${SEED}, run ${run}`).toEqual(await description(file));
    const apps = { [ONE]: drawn(APP), [`0x${TWO.toUpperCase()}`]: drawn(APP) };
    const whole = JSON.stringify({
      ...drawn(GENERAL),
      kms: drawn({ mrAggregated: [[A], ...LISTS], ...DEVICES, ...PLACES }),
      apps,
    });
    const text = below(20) === 0 ? whole.slice(0, -1) : whole;
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
    for (const as of ['app', 'kms', 'app', 'app', 'app'] as const) {
      const question = [as, drawn(MACHINE, false) as BootInfo, below(2) === 0 ? null : below(4)] as const;
      const expected = await decision(file, ...question);
      expect(await decision(remote, ...question), `${text} ${JSON.stringify(question)}`).toEqual(expected);
      seen.push(expected);
      time += 200_000;
    }
  }
  const outcomes = [
    'appRootEpoch',
    'leakedAppEpoch',
    'isStayUnreadable',
    'tokenAudiences',
    'declaredKeys',
    'identityNames',
    'requireSessionBinding',
    'insecureKeysWithoutProof',
  ].map((field) => `"${field}":`);
  const refusals = [
    '"hasKey":false',
    'GPU_NOT_',
    'GPU_VERSION',
    'TCB_',
    'ADVISORY',
    'ticket',
    'malformed',
    'no decision',
  ];
  const all = JSON.stringify(seen);
  expect([...outcomes, ...refusals].filter((outcome) => !all.includes(outcome))).toEqual([]);
}, 600_000);
