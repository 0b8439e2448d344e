import { expect, it } from 'vitest';
import { recordedGpuQuestion } from '../../../src/attestation/gpu/recorded-answers.ts';
import type { RecordedAnswer } from '../../../src/attestation/recording.ts';
import { createDevelopmentGpus } from '../../../src/simulator/gpu/gpus.ts';
import { NewestStatuses } from '../../../src/verifier/collateral/newest-statuses.ts';

const gpusAt = (offset: number) =>
  createDevelopmentGpus({ seed: new Uint8Array(32), count: 1, clock: () => 1_800_000_000 + offset });
const gpus = gpusAt(0);
const roots = [gpus.roots.device, gpus.roots.reference];
const stored = gpus.recording().at(-1) as RecordedAnswer;
const question = recordedGpuQuestion(stored, roots);
const [older, newer] = [await gpusAt(-86_400).answers.lookUp(question), await gpusAt(86_400).answers.lookUp(question)];
const forged = newer.map((byte, at) => (at === newer.length - 1 ? byte ^ 1 : byte));

it.each([
  ['an older response gives way', older, stored.body, stored.body],
  ['a newer one takes its place', newer, newer, newer],
  ['a forged one is left to the verdict, and is not kept', forged, forged, stored.body],
])('beside a stored status, %s', async (_, served, given, kept) => {
  const statuses = new NewestStatuses(() => undefined);
  statuses.add([{ ...stored, body: Uint8Array.of(0) }, stored], roots);
  const lookUp = (answer: Uint8Array) => statuses.guarding({ lookUp: async () => answer }).lookUp(question);
  expect(await lookUp(served)).toBe(given);
  expect(await lookUp(older)).toBe(kept);
});
