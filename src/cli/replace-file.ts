import { lstatSync, realpathSync, statSync } from 'node:fs';
import { CommandError } from '../lib/errors/command-error.ts';
import { DurableFiles } from '../lib/files/durable-files.ts';

/** Writes a file atomically. An existing one keeps its mode and owner, and a symbolic link stays one. */
export async function replaceUserFile(path: string, content: string | Uint8Array): Promise<void> {
  const target = regularFile(path);
  const found = statSync(target, { throwIfNoEntry: false });
  if (found === undefined) return new DurableFiles().replace(path, content, 0o666);
  // An operator's strict umask must not make the file unreadable for a service.
  const umask = process.umask(0);
  try {
    await new DurableFiles().replace(target, content, found.mode & 0o777, found);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall !== 'fchown') throw cause;
    const owner = `${found.uid}:${found.gid}`;
    throw new CommandError('USAGE', `${path} must keep its owner ${owner}: run this command as that user, or as root`);
  } finally {
    process.umask(umask);
  }
}

/**
 * The path to replace for a file that a user names. A rename over a link, a pipe or a device would destroy that.
 * @throws CommandError USAGE
 */
export function regularFile(path: string): string {
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return path;
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === true) return realpathSync(path);
  throw new CommandError('USAGE', `${path} is not a regular file`);
}
