// One run of a fleet command. It keeps no journal: each step is chosen from the state that it finds.
import { setTimeout as delay } from 'node:timers/promises';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { NewKeysOptions } from '../shared-options.ts';
import type { Finding } from './finding.ts';
import type { FleetFile } from '../shared/fleet-file/fleet-file.ts';

export interface Run {
  readonly fleet: FleetFile;
  /** Names of the replicas that are neither asked nor waited for. */
  readonly without: readonly string[];
  /** The hashes of the policy's entries and operations that are not of this folder, as the operator has acknowledged them. */
  readonly acknowledged?: readonly string[];
  /** Ids of the applications that new replicas may refuse where they have been served. */
  readonly withoutApps?: readonly string[];
  /** True if the operator checks a policy that the commands cannot read. */
  readonly withoutPolicy?: boolean;
  /** The numbers of cancelled changes that the operator asks for again. */
  readonly again?: readonly number[];
  /** The names of revoked versions that the operator asks for again. */
  readonly againVersions?: readonly string[];
  /** The names of the versions that this command asks for. Only `allow` has any. */
  readonly askedVersions?: ReadonlySet<string>;
  /** What the operator has said about the disks and secrets of applications that get new keys. */
  readonly newKeys?: NewKeysOptions;
  /** Announces a step before it is taken. */
  readonly say: (line: string) => void;
  /** Collects the findings that do not stop the command, for its result. */
  readonly warnings?: Finding[];
}

/** Milliseconds. A replica keeps its policy's answers for a second or two. */
const SETTLING = { total: 8_000, firstPause: 400, longestPause: 5_000 };

export const refused = (...lines: readonly string[]): CommandError => new CommandError('REFUSED', lines.join('\n'));

/** Prints a warning and keeps it for the result, unless this run has given the same one already. */
export function warn({ say, warnings = [] }: Run, found: Finding): void {
  if (warnings.some(({ text }) => text === found.text)) return;
  warnings.push(found);
  for (const line of `Warning: ${found.text}`.split('\n')) say(line);
}

/**
 * Repeats `look` until its result is settled, or the replicas have had time to follow a change. Returns the last result.
 * @param extraMs more time for that, by the last result
 */
export async function pollUntil<T>(
  look: () => Promise<T>,
  isSettled: (result: T) => boolean,
  extraMs: (result: T) => number = () => 0,
): Promise<T> {
  const start = performance.now();
  for (let pause = SETTLING.firstPause; ; pause = Math.min(pause * 1.5, SETTLING.longestPause)) {
    const waitedMs = performance.now() - start;
    const result = await look();
    if (isSettled(result) || waitedMs > SETTLING.total + extraMs(result)) return result;
    await delay(pause);
  }
}
