import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { judge } from '../../../src/attestation/appraisal/appraise.ts';
import { ANY_MEASUREMENT, STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { bootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { machineId } from '../../../src/attestation/evidence/machine-id.ts';
import { completedConfig } from '../../support/kms/completed-config.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { describeMachine } from '../../../src/onboard/attestation-info.ts';
import { FilePolicy } from '../../../src/kms/policy/file/file-policy.ts';
import { POLICY_FORMAT } from '../../../src/kms/policy/file/policy-format.ts';
import { WatchedJsonFile } from '../../../src/lib/config/watched-json-file.ts';
import { createWebhookPolicy } from '../../../src/kms/policy/webhook/webhook-policy.ts';
import { nitro, outcomeOf, tdx, verified } from '../../support/kms/callers.ts';
import { scratch } from '../../support/native/addon.ts';
import { PolicyService } from '../../support/policy-service.ts';

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');
const idOf = (instance: string): string =>
  sha256(createHash('sha384').update(Buffer.alloc(48)).update(instance).digest());

const enclave = await verified(nitro());
const SHARED = 'de7d1b721a1e0632b7cf04edf5032c8ecffa9f9a08492152b926f1a5a7e765d7';
const PARENT = idOf(machineId(enclave.platform));

it.each([
  ['its parent instance', enclave, PARENT, true],
  ['another instance', enclave, idOf('i-0123456789abcdef0'), false],
  ['the shared id', enclave, SHARED, true],
  ['the shared id, for a machine that is no enclave', await verified(tdx()), SHARED, false],
])('policy file and appraisal with a list of %s', async (_name, machine, listed, isAllowed) => {
  const info = bootInfo(machine, { view: 'runtime' });
  const path = join(await scratch(), 'policy.json');
  const devices = [`0x${listed.toUpperCase()}`];
  const apps = { [info.appId]: { composeHashes: [info.composeHash], devices } };
  writeFileSync(
    path,
    JSON.stringify({ osImages: [info.osImageHash], kms: { mrAggregated: [info.mrAggregated], devices }, apps }),
  );
  const warnings: unknown[] = [];
  const log = { info: () => {}, warn: (...line: unknown[]) => void warnings.push(line) };
  const policy = new FilePolicy(new WatchedJsonFile({ path, log, now: () => 0 }, POLICY_FORMAT));
  const outcome = isAllowed ? 'accepted' : 'PolicyError NOT_REGISTERED';
  expect(await outcomeOf(() => policy.authorizeApp(info))).toBe(outcome);
  expect(await outcomeOf(() => policy.authorizeKms(info, 'kms_serve'))).toBe(outcome);
  expect(JSON.stringify(warnings).includes('allows any parent instance')).toBe(listed === SHARED);
  const measurements = { ...ANY_MEASUREMENT, deviceId: [listed] };
  expect(judge(machine, { ...STRICT_POLICY, measurements }).accepted).toBe(isAllowed);
});

it.each([
  ['older', undefined, SHARED],
  ['older', 'pcr4', PARENT],
  ['newer', undefined, PARENT],
  ['newer', 'legacy', SHARED],
])(
  'the %s policy service with nitro_device_id %s gets the id that the operator is shown',
  async (generation, setting, id) => {
    const service = new PolicyService();
    service.rootEpochHash = 'ee'.repeat(32);
    service.withoutAuthorize = generation === 'older' ? 404 : null;
    const webhook = { url: await service.start(), nitro_device_id: setting };
    onTestFinished(() => service.stop());
    const { authApi } = completedConfig({ core: { auth_api: { webhook } } }, 'kms.toml');
    const authorizer = createWebhookPolicy({ ...authApi, url: webhook.url, version: '1' });

    const shown = await describeMachine(enclave, { authorizer, siteName: '' });
    expect([shown.bootInfo.deviceId, sha256(shown.rawDeviceId)]).toEqual([id, id]);
    const info = bootInfo(enclave, { view: 'runtime' });
    await authorizer.authorizeApp(info, 'app_get_key');
    const sent = Object.entries(service.take().at(-1)?.body ?? {});
    expect(sent.filter(([name]) => /device/i.test(name))).toEqual([['deviceId', id]]);
    const { changes } = authorizer.advise('app', info, new PolicyError('NOT_REGISTERED', 'Device not allowed'));
    expect(changes.map(({ text }) => text)).toEqual([expect.stringContaining(id)]);
  },
);
