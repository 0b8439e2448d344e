import { expect, it } from 'vitest';
import type { GpuFigures } from '../../src/attestation/evidence/gpu-source.ts';
import { createGpuSampler } from '../../src/guest-agent/gpu-sampler.ts';

const busy = (utilizationGpu: number): GpuFigures => ({
  gpus: [{ index: 0, uuid: 'GPU-0', pciBusId: '', utilizationGpu, errors: [] }],
});

function sampler() {
  const world = { time: 0, asked: 0, answer: async (): Promise<GpuFigures | null> => busy(1) };
  const source = { figures: () => (world.asked++, world.answer()) };
  return { world, sample: createGpuSampler(source, { now: () => world.time, waitMs: 5 }) };
}

it('reads once for all callers of five seconds, then anew', async () => {
  const { world, sample } = sampler();
  await Promise.all([sample(), sample()]);
  world.answer = async () => busy(2);
  world.time = 4_999;
  expect(await sample()).toEqual({ ...busy(1), error: '', ageMs: 4_999 });
  expect(world.asked).toBe(1);
  world.time = 60_000;
  expect(await sample()).toEqual({ ...busy(2), error: '', ageMs: 0 });
});

it('is empty without GPUs', async () => {
  const { world, sample } = sampler();
  world.answer = async () => null;
  expect(await sample()).toEqual({ gpus: [], error: '' });
});

it('leaves a failing driver alone for a while', async () => {
  const { world, sample } = sampler();
  world.answer = () => Promise.reject(new Error('GPU is lost'));
  expect(await sample()).toEqual({ gpus: [], error: 'GPU is lost', ageMs: 0 });
  world.answer = async () => busy(1);
  world.time = 29_999;
  expect(await sample()).toMatchObject({ error: 'GPU is lost' });
  world.time = 30_000;
  expect(await sample()).toMatchObject({ ...busy(1), error: '' });
});

it('starts no second reading beside a hung one, and says so in the end', async () => {
  const { world, sample } = sampler();
  await sample();
  let end: (figures: GpuFigures) => void = () => undefined;
  world.answer = () => new Promise((resolve) => (end = resolve));
  world.time = 10_000;
  expect(await sample()).toEqual({ ...busy(1), error: '', ageMs: 10_000 });
  world.time = 50_000;
  expect(await sample()).toEqual({ gpus: [], error: 'the GPUs have not answered for 40 s' });
  expect(world.asked).toBe(2);
  end(busy(3));
  await expect.poll(sample).toEqual({ ...busy(3), error: '', ageMs: 0 });
});
