// Some suites repeat one scenario for every step, Node or platform. With TEST_SAMPLE set, they run only the cases that its
// value chooses. `.ci/run` sets a fixed value, so every commit gets the same cases. Without it, every case runs.
import { createHash } from 'node:crypto';

/** Whether this run is a sample. */
export const isSample = (): boolean => Boolean(process.env['TEST_SAMPLE']);

/** A number from 0 to 1 that depends only on the seed and the name; 0 without a seed. */
function lot(name: string): number {
  const seed = process.env['TEST_SAMPLE'];
  return seed ? createHash('sha256').update(`${seed}\n${name}`).digest().readUInt32BE() / 2 ** 32 : 0;
}

/** `count` of the cases, in their order. @param name keeps the choices of two lists independent */
export function sampleOf<Case>(name: string, cases: readonly Case[], count: number): Case[] {
  const lots = cases.map((_, index) => lot(`${name} ${index}`));
  const last = lots.toSorted((one, other) => one - other)[count - 1] ?? 1;
  return cases.filter((_, index) => (lots[index] ?? 0) <= last);
}

/** For cases that are not known in advance: true for about one name in `every`. */
export function isSampled(name: string, every: number): boolean {
  return lot(name) < 1 / every;
}
