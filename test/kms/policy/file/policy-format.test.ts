import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../../src/attestation/evidence/boot-info.ts';
import { tryPolicy } from '../../../../src/cli/kms/check/policy.ts';
import { completedConfig } from '../../../support/kms/completed-config.ts';
import { FilePolicy } from '../../../../src/kms/policy/file/file-policy.ts';
import { POLICY_FORMAT } from '../../../../src/kms/policy/file/policy-format.ts';
import { WatchedJsonFile } from '../../../../src/lib/config/watched-json-file.ts';

const [APP, HASH] = ['ab'.repeat(20), 'c0'.repeat(32)];
const machine: BootInfo = {
  teeVariant: 'dstack-tdx',
  mrAggregated: HASH,
  osImageHash: HASH,
  mrSystem: HASH,
  appId: APP,
  composeHash: HASH,
  instanceId: '',
  deviceId: HASH,
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};
const entry = { composeHashes: [HASH], allowAnyDevice: true };
const valid = { osImages: [HASH], kms: { mrAggregated: [HASH], allowAnyDevice: true }, apps: { [APP]: entry } };
const withApp = (more: object) => ({ ...valid, apps: { [APP]: { ...entry, ...more } } });
const inserted = (before: string, member: string) =>
  Buffer.from(JSON.stringify(valid).replace(before, `${member},${before}`));

function load(first: object) {
  const path = join(mkdtempSync(join(tmpdir(), 'policy-')), 'policy.json');
  const write = (content: object) => writeFileSync(path, Buffer.isBuffer(content) ? content : JSON.stringify(content));
  const [warnings, clock] = [[] as string[], { now: 0 }];
  const log = { info: () => undefined, warn: (fields: object) => void warnings.push(JSON.stringify(fields)) };
  const file = new WatchedJsonFile({ path, log, now: () => clock.now }, POLICY_FORMAT);
  write(first);
  file.check();
  const policy = new FilePolicy(file);
  const check = () => tryPolicy(completedConfig({ core: { auth_api: { type: 'file', file: { path } } } }, 'test', {}));
  const outcome = (info = machine) =>
    policy.authorizeApp(info).then(
      () => 'allowed',
      (error: { code: string }) => error.code,
    );
  return { policy, write, warnings, clock, check, outcome };
}

describe('the service and `kms check`', () => {
  it.each<[name: string, content: object, decision: string, checkStatus: string, warning: string]>([
    [
      'enforcement without names',
      withApp({ allowAnyDevice: true, enforceDeclaredKeys: true }),
      'allowed',
      'warning',
      'has no effect',
    ],
    [
      'no devices and allowAnyDevice false',
      withApp({ allowAnyDevice: false }),
      'NOT_REGISTERED',
      'warning',
      'denies every device',
    ],
    [
      'devices beside allowAnyDevice true',
      withApp({ allowAnyDevice: true, devices: ['ab'.repeat(32)] }),
      'allowed',
      'warning',
      'restrict nothing',
    ],
    [
      'the device id of every AMD host that hides its chip',
      withApp({ allowAnyDevice: true, devices: ['00'.repeat(64)] }),
      'allowed',
      'warning',
      'hides its chip id',
    ],
    [
      'no devices and no flag',
      withApp({ allowAnyDevice: undefined }),
      'NOT_REGISTERED',
      'failed',
      'allowAnyDevice: must be true or false',
    ],
    [
      'a short hash',
      withApp({ composeHashes: [HASH, HASH.slice(1)] }),
      'allowed',
      'failed',
      'composeHashes.1: must be hex of 32 bytes: it has 63 digits, not 64',
    ],
    ['an empty hash', { ...valid, osImages: ['', HASH] }, 'allowed', 'failed', 'osImages.0: must be hex'],
    [
      'one misspelt status of two',
      { ...valid, allowedTcbStatuses: ['UpToDate', 'outofdate'] },
      'allowed',
      'failed',
      'did you mean OutOfDate',
    ],
    [
      'a short application id',
      { ...valid, apps: { [APP.slice(2)]: entry } },
      'NOT_REGISTERED',
      'failed',
      'must be named by 20 bytes of hex',
    ],
    [
      'an application twice',
      inserted(`"${APP}"`, `"${APP}":{}`),
      'BACKEND_ANSWER_INVALID',
      'failed',
      `apps.${APP}: must not be there twice`,
    ],
    [
      'a list twice',
      inserted('"composeHashes"', '"composeHashes":[]'),
      'BACKEND_ANSWER_INVALID',
      'failed',
      'composeHashes: must not be there twice',
    ],
    [
      'apps twice',
      inserted('"apps"', '"apps":{}'),
      'BACKEND_ANSWER_INVALID',
      'failed',
      'apps: must not be there twice',
    ],
    [
      'osImages twice',
      inserted('"osImages"', '"osImages":[]'),
      'BACKEND_ANSWER_INVALID',
      'failed',
      'osImages: must not be there twice',
    ],
    [
      'a key twice with one value',
      inserted('"osImages"', `"osImages":["${HASH}"]`),
      'allowed',
      'failed',
      'osImages: must not be there twice',
    ],
    [
      'an application epoch without roots',
      withApp({ currentAppEpoch: 1 }),
      'NOT_REGISTERED',
      'failed',
      'needs the root keys',
    ],
    [
      'a root epoch that is not listed',
      { ...valid, currentRootEpoch: 1 },
      'BACKEND_ANSWER_INVALID',
      'failed',
      'currentRootEpoch: must be',
    ],
    [
      'an incomplete SEV-SNP minimum',
      { ...valid, sevSnpTcbRequirements: [{ cpuid: '00a00f11' }] },
      'BACKEND_ANSWER_INVALID',
      'failed',
      'entry 1: bootloader',
    ],
  ])('both report %s', async (_, content, decision, checkStatus, warning) => {
    const { outcome, check, warnings } = load(content);
    expect(await outcome()).toBe(decision);
    expect(warnings).toEqual([expect.stringContaining(warning)]);
    expect(await check()).toMatchObject({ status: checkStatus, says: expect.stringContaining(warning) });
  });

  it('both refuse a KMS whose last device was removed', async () => {
    const { policy, check } = load({ ...valid, kms: { ...valid.kms, devices: [], allowAnyDevice: false } });
    await expect(policy.authorizeKms(machine)).rejects.toThrow('not allowed to boot on this device');
    expect(await check()).toMatchObject({ status: 'failed' });
  });
});

it('an emergency stop saved with a byte order mark applies at once', async () => {
  const { write, outcome } = load(valid);
  write(Buffer.from('\ufeff{}\r\n'));
  expect(await outcome()).toBe('NOT_REGISTERED');
});

it('a policy saved as UTF-16 allows nothing', async () => {
  const { write, outcome, clock } = load(valid);
  write(Buffer.from('\ufeff{}\r\n', 'utf16le'));
  clock.now = 2_000;
  expect(await outcome()).toBe('BACKEND_ANSWER_INVALID');
});

it('a list of only misspelt statuses allows no status, and never stops enclaves', async () => {
  const { write, outcome } = load(valid);
  write({ ...valid, allowedTcbStatuses: ['uptodate'] });
  expect(await outcome()).toBe('TCB_STATUS_NOT_ACCEPTED');
  expect(await outcome({ ...machine, teeVariant: 'dstack-nitro-enclave', tcbStatus: '' })).toBe('allowed');
});
