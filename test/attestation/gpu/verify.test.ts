import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { parseGpuBundle } from '../../../src/attestation/gpu/evidence.ts';
import { KeptGpuAnswers } from '../../../src/attestation/gpu/kept-answers.ts';
import { recordedGpuAnswers } from '../../../src/attestation/gpu/recorded-answers.ts';
import type { GpuAnswers, GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import { judgeGpus, verifyGpus } from '../../../src/attestation/gpu/verify.ts';
import { CollateralError } from '../../../src/lib/errors/collateral-error.ts';
import { publicServices } from '../../../src/attestation/public-services.ts';
import { testGpus } from '../../support/attestation/gpu-machine.ts';
import { nvidiaRecording, startNvidiaServices, publishedAbout } from '../../support/attestation/nvidia-services.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';

const options = { now: sampleGpu.at, nonce: sampleGpu.nonce, roots: sampleGpu.roots };
const nothing = (): null => null;

describe('a verdict from what is known', () => {
  test('names everything that is missing, and is not verified', () => {
    const { verified, devices, missing } = verifyGpus([sampleGpu.evidence], { ...options, answer: nothing });
    expect(verified).toBe(false);
    expect(devices).toMatchObject([{ measurements: { result: 'unchecked' }, revocation: 'unchecked' }]);
    expect(missing.map(({ kind }) => kind).toSorted()).toEqual([
      'reference',
      'reference',
      'status',
      'status',
      'status',
    ]);
  });

  test('asks about the signers of reference measurements next', () => {
    const { devices, missing } = verifyGpus([sampleGpu.evidence], { ...options, answer: sampleGpu.answer });
    expect(devices).toMatchObject([{ measurements: { result: 'match', matched: 63 }, revocation: 'unchecked' }]);
    expect(missing.map(({ kind }) => kind)).toEqual(['status', 'status', 'status']);
  });

  test.each([
    [7, 'GPU_COUNT_MISMATCH'],
    [8, null],
  ])('expects %i GPUs', (expectedGpus, code) => {
    const evidence = parseGpuBundle(testGpus(8).collect(options.nonce));
    const judge = (): unknown => verifyGpus(evidence, { ...options, expectedGpus, answer: nothing });
    if (code === null) expect(judge()).toMatchObject({ devices: { length: 8 } });
    else expect(judge).toThrow(expect.objectContaining({ code }));
  });

  test('says which device is at fault', () => {
    expect(() => verifyGpus([sampleGpu.evidence], { ...options, nonce: new Uint8Array(32), answer: nothing })).toThrow(
      expect.objectContaining({ code: 'GPU_NONCE_MISMATCH', message: 'device 1 of the GPU evidence' }),
    );
  });
});

describe('answers looked up', () => {
  let nvidia: Awaited<ReturnType<typeof startNvidiaServices>>;
  let now = sampleGpu.at;
  let gpus: GpuAnswers;
  beforeEach(async () => {
    now = sampleGpu.at;
    nvidia = await startNvidiaServices(publishedAbout(sampleGpu));
    ({ gpus } = publicServices(fetch, { gpus: nvidia.services }));
  });
  afterEach(() => nvidia.server.close());
  const judge = (answers: GpuAnswers): ReturnType<typeof judgeGpus> =>
    judgeGpus([sampleGpu.evidence], { ...options, now, answers });

  test('come from the services, each asked once', async () => {
    const { devices, missing, failures } = await judge(gpus);
    expect(devices).toMatchObject([{ measurements: { result: 'match' } }]);
    expect([missing.length, failures.length]).toEqual([3, 3]);
    expect(nvidia.server.asked).toHaveLength(8);
  });

  test('are the same from a recording', async () => {
    const { devices } = await judge(recordedGpuAnswers(nvidiaRecording(sampleGpu)));
    expect(devices).toEqual((await judge(gpus)).devices);
  });

  test('are not asked for about a forged report', async () => {
    const report = Uint8Array.from(sampleGpu.evidence.report);
    report[200] = (report[200] ?? 0) ^ 1;
    await expect(judgeGpus([{ ...sampleGpu.evidence, report }], { ...options, answers: gpus })).rejects.toMatchObject({
      code: 'GPU_REPORT_SIGNATURE_INVALID',
    });
    expect(nvidia.server.asked).toEqual([]);
  });

  test('are kept while they are valid, also when the services are away', async () => {
    const kept = new KeptGpuAnswers(gpus, () => now);
    const first = await judge(kept);
    nvidia.server.asked.length = 0;
    await judge(kept);
    // Only what the services did not have is asked for again.
    expect(nvidia.server.asked).toHaveLength(3);
    now += 2 * 3600;
    nvidia.server.respond = (_request, response) => void response.writeHead(503).end();
    expect((await judge(kept)).devices).toEqual(first.devices);
    now += 86_400;
    expect((await judge(kept)).missing.length).toBeGreaterThan(3);
  });

  test('are not kept when they do not verify', async () => {
    nvidia.server.respond = (_request, response) => void response.writeHead(200).end('{"rim": "YQ=="}');
    const { missing, failures } = await judge(new KeptGpuAnswers(gpus, () => now));
    expect(missing).toHaveLength(5);
    expect(new Set(failures.map(({ code }) => code))).toEqual(new Set(['COLLATERAL_REJECTED']));
  });
});

describe('of two answers about a certificate', () => {
  const validity = { good: { issuedAt: 0, endsAt: 90_000 }, revoked: { issuedAt: 3_600, endsAt: 50_000 } };
  const question: GpuQuestion = {
    kind: 'status',
    chain: [],
    key: 'certificate',
    request: new Uint8Array(),
    verify: (answer) => validity[Buffer.from(answer).toString() as keyof typeof validity],
  };
  const source = (published: () => string): GpuAnswers => ({ lookUp: async () => Buffer.from(published()) });
  const answerOf = async (kept: GpuAnswers): Promise<string> => Buffer.from(await kept.lookUp(question)).toString();

  test('the one issued later counts, however long they are valid', async () => {
    let [now, published] = [10, 'good'];
    const kept = new KeptGpuAnswers(
      source(() => published),
      () => now,
    );
    expect(await answerOf(kept)).toBe('good');
    [now, published] = [3_700, 'revoked'];
    expect(await answerOf(kept)).toBe('revoked');
    // Somebody on the way sends the old answer again.
    [now, published] = [7_400, 'good'];
    expect(await answerOf(kept)).toBe('revoked');
    // The revocation has expired, and the older answer is still valid by its own dates.
    now = 60_000;
    await expect(answerOf(kept)).rejects.toMatchObject({ code: 'COLLATERAL_REJECTED' });
  });

  test('one of an earlier run serves until there is a newer one', async () => {
    const away: GpuAnswers = {
      lookUp: async () => {
        throw new CollateralError('COLLATERAL_UNAVAILABLE', 'away');
      },
    };
    const [good, revoked] = ['good', 'revoked'].map((text) => source(() => text)) as [GpuAnswers, GpuAnswers];
    const after = (earlier: GpuAnswers, now: GpuAnswers): Promise<string> =>
      answerOf(new KeptGpuAnswers(now, () => 4_000, earlier));
    expect(await after(good, away)).toBe('good');
    expect(await after(good, revoked)).toBe('revoked');
    expect(await after(revoked, good)).toBe('revoked');
    expect(await after(away, good)).toBe('good');
  });
});
