import { describe, expect, test } from 'vitest';
import { parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import type { GpuOptions, LookedUpVerdict } from '../../../src/attestation/gpu/options.ts';
import { judgeGpus } from '../../../src/attestation/gpu/verify.ts';
import { nvidiaRoots } from '../../../src/attestation/roots/nvidia-roots.ts';
import { createDevelopmentGpus, type DevelopmentGpuOptions } from '../../../src/simulator/gpu/gpus.ts';

const NOW = 1_800_000_000;
const nonce = new Uint8Array(32).fill(7);

/** The production verifier's verdict on development GPUs. */
function judge(gpus: Partial<DevelopmentGpuOptions> = {}, options: Partial<GpuOptions> = {}): Promise<LookedUpVerdict> {
  const { collect, roots, answers } = createDevelopmentGpus({
    seed: new Uint8Array(32).fill(1),
    count: 2,
    clock: () => NOW,
    ...gpus,
  });
  return judgeGpus(parseGpuBundle(collect(nonce)), { now: NOW, nonce, roots, answers, ...options });
}

describe('GPUs of the development platform', () => {
  test('are verified completely under their own roots', async () => {
    const { verified, devices, missing } = await judge({}, { expectedGpus: 2 });
    expect([verified, missing]).toEqual([true, []]);
    const measurements = { result: 'match', matched: 63, skipped: [35], mismatched: [], unlisted: [] };
    expect(devices).toMatchObject([
      { chip: 'GH100', driverVersion: '550.90.07', measurements, revocation: 'good' },
      { measurements, revocation: 'good' },
    ]);
  });

  test('are refused under the roots of NVIDIA', async () => {
    await expect(judge({}, { roots: nvidiaRoots() })).rejects.toMatchObject({ code: 'GPU_CHAIN_ROOT_UNKNOWN' });
  });

  test.each([
    ['revoked', 'CERTIFICATE_REVOKED'],
    ['on-hold', 'CERTIFICATE_REVOKED'],
    ['unknown', 'CERTIFICATE_STATUS_UNKNOWN'],
  ] as const)('are refused when their issuer is %s', async (status, code) => {
    await expect(judge({ statusOf: (serial) => (serial === '03' ? status : 'good') })).rejects.toMatchObject({ code });
  });

  test('may have reference measurements of a signer on hold, where that is allowed', async () => {
    const statusOf: DevelopmentGpuOptions['statusOf'] = (serial) => (serial === '04' ? 'on-hold' : 'good');
    await expect(judge({ statusOf })).rejects.toMatchObject({ code: 'CERTIFICATE_REVOKED' });
    const { verified, devices } = await judge({ statusOf }, { allowSignersOnHold: true });
    expect([verified, devices[0]?.revocation]).toEqual([true, 'on-hold']);
  });
});
