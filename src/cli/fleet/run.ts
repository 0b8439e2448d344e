// One run of a fleet command. It keeps no journal: each step is chosen from the state that it finds.
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { z } from 'zod';
import { readJson } from '../../lib/encoding/json.js';
import { CommandError } from '../../lib/errors/command-error.js';
import { DurableFiles } from '../../lib/files/durable-files.js';
import { readWholeFileSync } from '../../lib/files/read-file.js';
import { readNamed } from '../run-command.js';
import type { Finding } from './finding.js';
import type { FleetFile } from './fleet-file.js';

export interface Run {
  readonly fleet: FleetFile;
  /** Names of the replicas that are neither asked nor waited for. */
  readonly without: readonly string[];
  /** Measurements of the KMSs that the policy allows outside this fleet, as the operator has acknowledged them. */
  readonly otherKmss?: readonly string[];
  /** Announces a step before it is taken. */
  readonly say: (line: string) => void;
  /** Collects the findings that do not stop the command, for its result. */
  readonly warnings?: Finding[];
}

/** Milliseconds. A replica keeps its policy's answers for a second or two. */
const SETTLING = { total: 8_000, firstPause: 400 };
const MAX_FILE_BYTES = 16 * 1024 * 1024;

export const refused = (...lines: readonly string[]): CommandError => new CommandError('REFUSED', lines.join('\n'));

/** Prints a warning and keeps it for the result, unless this run has given the same one already. */
export function warn({ say, warnings = [] }: Run, found: Finding): void {
  if (warnings.some(({ text }) => text === found.text)) return;
  warnings.push(found);
  for (const line of `Warning: ${found.text}`.split('\n')) say(line);
}

/** Repeats `look` until its result is settled, or the replicas have had time to follow a change. Returns the last result. */
export async function pollUntil<T>(look: () => Promise<T>, isSettled: (result: T) => boolean): Promise<T> {
  const until = performance.now() + SETTLING.total;
  for (let pause = SETTLING.firstPause; ; pause *= 1.5) {
    const isLast = performance.now() > until;
    const result = await look();
    if (isSettled(result) || isLast) return result;
    await delay(pause);
  }
}

/** Writes or replaces a file atomically, and creates its folder if necessary. */
export async function keep(path: string, content: string | Uint8Array, mode = 0o644): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await new DurableFiles().replace(path, content, mode);
}

/** Writes one of the JSON files in the fleet's folder, atomically. Each such file has `version: 1`. */
export function keepJson(path: string, fields: object): Promise<void> {
  return keep(path, `${JSON.stringify({ version: 1, ...fields }, null, 2)}\n`);
}

/** Reads a text file of bounded size. An error names the file. */
export function readKept(path: string): string {
  return readNamed(path, () => Buffer.from(readWholeFileSync(path, MAX_FILE_BYTES)).toString());
}

/** Reads a file that `keepJson` has written. Returns null if it does not exist. @throws CommandError USAGE */
export function readKeptJson<T>(path: string, schema: z.ZodType<T>): T | null {
  if (!existsSync(path)) return null;
  const json = readNamed(path, () => readJson(readKept(path)));
  const { data } = schema.safeParse(json);
  if (data === undefined || Reflect.get(Object(json), 'version') !== 1)
    throw new CommandError(
      'USAGE',
      `${path} is damaged, or was written by a later release of dstack-node. Put its newest copy back, or upgrade this command`,
    );
  return data;
}
