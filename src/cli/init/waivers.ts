// Which findings of unmeasured code the entries of `insecure_unmeasured` accept.
import type { UnmeasuredCode } from '../shared/compose/warnings/application.ts';

/** The entry that accepts this finding and no other. */
export const waiverOf = ({ place, subject }: UnmeasuredCode): string =>
  subject === undefined ? place : `${place}#${subject}`;

export interface Waived {
  readonly refused: readonly UnmeasuredCode[];
  /** Such an entry is mistyped, or would accept a later finding that nobody has seen. */
  readonly unused: readonly string[];
}

/**
 * An entry may also name only a place, as dstack-node 0.8 wrote it. It then stands for what its author has seen there: the
 * findings of the previous version, or else the only one.
 * @param earlier the findings of the previous version for production
 */
export function applyWaivers(
  entries: readonly string[],
  found: readonly UnmeasuredCode[],
  earlier: readonly UnmeasuredCode[],
): Waived {
  const [now, before] = [waiversByPlace(found), waiversByPlace(earlier)];
  const accepted = new Set(
    entries.flatMap((entry) => [
      entry,
      ...(before.get(entry) ?? (now.get(entry)?.size === 1 ? now.get(entry) : []) ?? []),
    ]),
  );
  const known = new Set([...now.keys(), ...found.map(waiverOf)]);
  return {
    refused: found.filter((finding) => !accepted.has(waiverOf(finding))),
    unused: entries.filter((entry) => !known.has(entry)),
  };
}

function waiversByPlace(findings: readonly UnmeasuredCode[]): ReadonlyMap<string, ReadonlySet<string>> {
  const groups = Map.groupBy(findings, ({ place }) => place);
  return new Map([...groups].map(([place, group]) => [place, new Set(group.map(waiverOf))]));
}
