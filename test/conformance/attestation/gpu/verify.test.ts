import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { parseGpuBundle } from '../../../../src/attestation/gpu/evidence.ts';
import type { GpuAnswers } from '../../../../src/attestation/gpu/options.ts';
import { judgeGpus, verifyGpus } from '../../../../src/attestation/gpu/verify.ts';
import { publicServices } from '../../../../src/attestation/public-services.ts';
import { gpuVector, h100, seconds } from '../../../support/attestation/gpu-vectors.ts';
import { startNvidiaServices, publishedAbout } from '../../../support/attestation/nvidia-services.ts';
import { unhex } from '../../../support/vectors.ts';

const options = { now: h100.at, nonce: h100.nonce, roots: h100.roots };
const nothing = (): null => null;

describe('a verdict from what is known', () => {
  test('asks about the signers of reference measurements next', () => {
    const { devices, missing } = verifyGpus([h100.evidence], { ...options, answer: h100.answer });
    expect(devices).toMatchObject([{ measurements: { result: 'match', matched: 32 }, revocation: 'unchecked' }]);
    // Three for each file; two of them have the same issuers.
    expect(missing.map(({ kind }) => kind)).toEqual(['status', 'status', 'status', 'status']);
  });

  test.each([
    [7, 'GPU_COUNT_MISMATCH'],
    [8, null],
  ])('expects %i GPUs', (expectedGpus, code) => {
    const evidence = parseGpuBundle(gpuVector('b200x8-mpt/evidences.json'));
    const nonce = unhex('cdb72201e569085d6de41863745f6f77db1f75962c29564ec6abe91f0221861f');
    const judge = (): unknown =>
      verifyGpus(evidence, { ...options, now: seconds('2026-10-01T00:00:00Z'), nonce, expectedGpus, answer: nothing });
    if (code === null) expect(judge()).toMatchObject({ devices: { length: 8 } });
    else expect(judge).toThrow(expect.objectContaining({ code }));
  });
});

describe('answers looked up', () => {
  let nvidia: Awaited<ReturnType<typeof startNvidiaServices>>;
  let now = h100.at;
  let gpus: GpuAnswers;
  beforeEach(async () => {
    now = h100.at;
    nvidia = await startNvidiaServices(publishedAbout(h100));
    ({ gpus } = publicServices(fetch, { gpus: nvidia.services }));
  });
  afterEach(() => nvidia.server.close());
  const judge = (answers: GpuAnswers): ReturnType<typeof judgeGpus> =>
    judgeGpus([h100.evidence], { ...options, now, answers });

  test('come from the services, each asked once', async () => {
    const { devices, missing, failures } = await judge(gpus);
    expect(devices).toMatchObject([{ measurements: { result: 'match' } }]);
    expect([missing.length, failures.length]).toEqual([4, 4]);
    expect(nvidia.server.asked).toHaveLength(9);
  });
});
