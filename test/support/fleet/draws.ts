import { createHash } from 'node:crypto';

/** Returns a function that picks one of its arguments. Its picks depend on nothing but the seed and their order. */
export function drawFrom(seed: number) {
  let draws = 0;
  return <const T>(...choices: readonly T[]): T =>
    choices[createHash('sha256').update(`${seed} ${draws++}`).digest().readUInt32BE() % choices.length] as T;
}
