// Each leak begins a new admin token, so the names of the token files say which roots have leaked.
import { globSync } from 'node:fs';

/** The first root epoch of each token in a fleet's folder, in rising order. */
export function tokenEpochs(directory: string): number[] {
  const paths = globSync('secrets/admin-*.token', { cwd: directory });
  const numbers = paths.flatMap((path) => /(?<=admin-)(?:0|[1-9]\d*)(?=\.token$)/.exec(path) ?? []);
  return numbers.map(Number).toSorted((a, b) => a - b);
}

/** Every root before this epoch has leaked. */
export const firstSafeEpoch = (directory: string): number => tokenEpochs(directory).at(-1) ?? 0;
