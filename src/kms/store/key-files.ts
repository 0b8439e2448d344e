import { fchmodSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { type FileDemands, FileError, readWholeFile, unlessAbsent } from '../../lib/files/read-file.ts';

const MAX_FILE_BYTES = 1024 * 1024;
const OTHERS = 0o077;
const OTHERS_WRITE = 0o022;

/** Is told what a reader finds amiss, and what it repairs. With null, the reader changes nothing. */
export type Repairs = ((text: string) => void) | null;

/** None for a directory that does not exist. */
export async function entriesOf(directory: string): Promise<readonly string[]> {
  return (await unlessAbsent(readdir(directory))) ?? [];
}

/** Reads a public file of the key directory. Links are followed, since orchestrators mount files that way. */
export function readPublicFile(path: string): Promise<Buffer> {
  return read(path, () => undefined);
}

/** A public file as text; null if the directory has none of that name. */
export async function readOptionalText(directory: string, name: string): Promise<string | null> {
  return (await entriesOf(directory)).includes(name) ? String(await readPublicFile(join(directory, name))) : null;
}

/**
 * Reads a secret file. If others may read it, its mode is set to 0600. `warn` is told of that, and of a file system
 * that refuses.
 */
export function readSecretFile(path: string, warn: Repairs): Promise<Buffer> {
  return read(path, ({ mode }, fd) => {
    if (warn !== null && (mode & OTHERS) !== 0) closeToOthers(path, fd, mode, warn);
  });
}

/** A secp256k1 root key, 32 bytes. @throws KeyStoreError STORE_MALFORMED */
export async function readK256Key(path: string, warn: Repairs): Promise<Uint8Array> {
  const key = new Uint8Array(await readSecretFile(path, warn));
  if (key.length === 32) return key;
  throw new KeyStoreError('STORE_MALFORMED', `${path} holds ${key.length} bytes, not 32`);
}

/** Warns when others can write to the directory, since they could replace the keys. */
export async function warnOfOpenDirectory(path: string, warn: Repairs): Promise<void> {
  const { mode } = await stat(path);
  if ((mode & OTHERS_WRITE) !== 0)
    warn?.(`others can put files into the key directory ${path} (mode ${octal(mode)}): make it 0700`);
}

function closeToOthers(path: string, fd: number, mode: number, warn: (text: string) => void): void {
  try {
    fchmodSync(fd, 0o600);
    warn(`others could read the key file ${path} (mode ${octal(mode)}); it is 0600 now`);
  } catch (error) {
    warn(
      `others can read the key file ${path} (mode ${octal(mode)}), and it cannot be changed: ${error instanceof Error ? error.message : String(error)}`,
    );
  }
}

async function read(path: string, check: NonNullable<FileDemands['check']>): Promise<Buffer> {
  try {
    return await readWholeFile(path, MAX_FILE_BYTES, { check });
  } catch (cause) {
    if (cause instanceof FileError && (cause.code === 'FILE_NOT_REGULAR' || cause.code === 'FILE_TOO_LARGE'))
      throw new KeyStoreError('STORE_MALFORMED', cause.message);
    throw cause;
  }
}

function octal(mode: number): string {
  return `0${(mode & 0o777).toString(8).padStart(3, '0')}`;
}
