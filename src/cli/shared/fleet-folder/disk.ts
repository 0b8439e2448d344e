// Reads and writes single files. Of the fleet commands, only the modules in fleet/folder may use it.
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { z } from 'zod';
import { readJson } from '../../../lib/encoding/json.ts';
import { decodeText } from '../../../lib/encoding/text.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { DurableFiles } from '../../../lib/files/durable-files.ts';
import { readWholeFileSync } from '../../../lib/files/read-file.ts';
import { readNamed } from '../../run-command.ts';

export const MAX_FILE_BYTES = 16 * 1024 * 1024;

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
export function readKept(path: string, decode = decodeText): string {
  return readNamed(path, () => decode(readWholeFileSync(path, MAX_FILE_BYTES)));
}

/** Reads a file that `keepJson` has written. Returns null if it does not exist. @throws CommandError USAGE */
export function readKeptJson<T>(path: string, schema: z.ZodType<T>): T | null {
  return existsSync(path) ? parseKeptJson(path, readKept(path), schema) : null;
}

/** The same for the text of that file. */
export function parseKeptJson<T>(path: string, text: string, schema: z.ZodType<T>): T {
  const json = readNamed(path, () => readJson(text));
  const { data } = schema.safeParse(json);
  if (data === undefined || Reflect.get(Object(json), 'version') !== 1)
    throw new CommandError(
      'USAGE',
      `${path} is damaged, or was written by a later release of dstack-node. Put its newest copy back, or upgrade this command`,
    );
  return data;
}
