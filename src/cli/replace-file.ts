import { realpathSync, statSync } from 'node:fs';
import { CommandError } from '../lib/errors/command-error.js';
import { DurableFiles } from '../lib/files/durable-files.js';

/** Writes a file atomically. An existing one keeps its mode and owner, and a symbolic link stays one. */
export async function replaceUserFile(path: string, content: string | Uint8Array): Promise<void> {
  const found = statSync(path, { throwIfNoEntry: false });
  if (found === undefined) return new DurableFiles().replace(path, content, 0o666);
  if (!found.isFile()) throw new CommandError('USAGE', `${path} is not a regular file`);
  // An operator's strict umask must not make the file unreadable for a service.
  const umask = process.umask(0);
  try {
    await new DurableFiles().replace(realpathSync(path), content, found.mode & 0o777, found);
  } finally {
    process.umask(umask);
  }
}
