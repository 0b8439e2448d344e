import { expect, it } from 'vitest';
import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { namingDevices } from '../../../src/kms/policy/device-refusals.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';

const info = { deviceId: 'dd'.repeat(32) } as BootInfo;
const ADVICE = `: verify and allow the device ${info.deviceId} [DEVICE_NOT_LISTED device_id=${info.deviceId}]`;

it.each([
  ['NOT_REGISTERED', 'KMS is not allowed to boot on this device', ADVICE],
  ['NOT_REGISTERED', 'app is not allowed to boot on this device', ADVICE],
  ['NOT_REGISTERED', 'Device not allowed', ADVICE],
  ['NOT_REGISTERED', 'compose hash not allowed', ''],
  ['BACKEND_UNAVAILABLE', 'device not ready', ''],
] as const)('adds the device to %s, %s', async (code, reason, added) => {
  const refusal = new PolicyError(code, reason);
  const refuse = () => Promise.reject(refusal);
  const policy = namingDevices({ ...createDevPolicy(''), authorizeApp: refuse, authorizeKms: refuse });
  for (const asked of [policy.authorizeApp(info, 'app_get_key'), policy.authorizeKms(info, 'kms_serve')]) {
    const error = (await asked.catch((thrown: unknown) => thrown)) as PolicyError;
    expect([error.code, messageChain(error)]).toEqual([code, `${reason}${added}`]);
    expect(error.cause ?? error).toBe(refusal);
  }
});
