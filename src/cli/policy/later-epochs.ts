// Epochs only rise, so a copy with a higher one lacks nothing. Their lines must not be compared as text.

const EPOCH = /^(currentRootEpoch|apps\.\w+\.(?:currentAppEpoch|leak\.appEpoch)) (\d+)$/;
const LEAK = /^apps\.(\w+)\.leak\.appEpoch$/;

export interface LaterLeak {
  readonly appId: string;
  /** The first app epoch whose keys neither the policy nor the copy has given to a version from before the leak. */
  readonly to: number;
}

/** The epochs among the lines of a policy's review, by the names of their fields. */
export function epochsIn(lines: readonly string[]): Map<string, number> {
  const matches = lines.map((line) => EPOCH.exec(line)).filter((match) => match !== null);
  return new Map(matches.map(([, name = '', epoch]) => [name, Number(epoch)]));
}

/** True for the line of an epoch that `epochs` has reached. */
export function isReached(line: string, epochs: ReadonlyMap<string, number>): boolean {
  const [, name = '', epoch] = EPOCH.exec(line) ?? [];
  return Number(epoch) <= (epochs.get(name) ?? -1);
}

/** The leaks that the `added` lines record, of applications that the copy has. */
export function leaksIn(added: readonly string[], copy: readonly string[]): LaterLeak[] {
  const ofCopy = epochsIn(copy);
  return [...epochsIn(added)].flatMap(([name, leaked]) => {
    const appId = LEAK.exec(name)?.[1];
    if (appId === undefined || !copy.includes(`apps.${appId}`)) return [];
    return { appId, to: 1 + Math.max(leaked, ofCopy.get(`apps.${appId}.currentAppEpoch`) ?? 0) };
  });
}

export const leakedWords = ({ appId, to }: LaterLeak): string => `leaked --app-id ${appId} --to ${to}`;
