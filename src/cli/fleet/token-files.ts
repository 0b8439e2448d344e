// The admin tokens in secrets/. The token in admin-<n>.token is sent only to a KMS that proves root epoch n or a later one.
// Only the fleet's first token and the first one after each leak have such a name. Any further token is in
// admin-<n>_<count>.token, because dstack-node 0.5 takes the plain name for the sign of a leak.
import { hash } from 'node:crypto';
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { readKept } from './run.js';

export interface TokenFile {
  readonly path: string;
  readonly text: string;
  /** SHA-256, hex. */
  readonly hash: string;
  readonly firstEpoch: number;
  /** The count in the file's name; 1 if the name has none. */
  readonly count: number;
}

export const tokenHashOf = (text: string): string => hash('sha256', text);

export function tokenPath(directory: string, firstEpoch: number, count: number): string {
  return join(directory, 'secrets', `admin-${firstEpoch}${count === 1 ? '' : `_${count}`}.token`);
}

/** Reads the admin tokens in secrets/. They are sorted by root epoch and then by count, so the newest comes last. */
export function tokenFiles(directory: string): TokenFile[] {
  return globSync('secrets/admin-*.token', { cwd: directory })
    .flatMap((name) => {
      const [, epoch, count = '1'] = /admin-(0|[1-9]\d*)(?:_([1-9]\d*))?\.token$/.exec(name) ?? [];
      if (epoch === undefined) return [];
      const path = join(directory, name);
      const text = readKept(path).trim();
      return { path, text, hash: tokenHashOf(text), firstEpoch: Number(epoch), count: Number(count) };
    })
    .toSorted((a, b) => a.firstEpoch - b.firstEpoch || a.count - b.count);
}
