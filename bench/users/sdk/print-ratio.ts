import { print } from '../../rpc/comparisons.ts';
import type { Rounds } from '../../rpc/rounds.ts';

/** Prints the ratio of two sides, whose costs are milliseconds of CPU for each call. */
export function printRatio<Side extends string>(
  name: string,
  rounds: Rounds<Side>,
  [a, b]: readonly [Side, Side],
  atMost: number | null,
  note: string,
): void {
  const detail = `${rounds.median(a).toFixed(3)} : ${rounds.median(b).toFixed(3)} ms of CPU per call, ${note}`;
  print({ name, value: rounds.ratio(a, b), atMost, detail });
}
