import { fchmodSync, type Stats } from 'node:fs';
import { readConfiguredText } from '../../lib/config/load-file.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { type AppKeys, formatAppKeys, parseAppKeys } from '../../client/app-keys.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import type { Log } from '../../lib/log/log.ts';

const MAX_KEYS_BYTES = 1024 * 1024;
const READABLE = 'other users can read the application keys; the file should have mode 0600';

/**
 * Reads the keys file that the image's boot flow, or this agent, left at `path`. It must belong to the user of this
 * process and not be a link, so no other user of the guest can have written it. On a file system shared with the host
 * this proves nothing: the host can write any file under any owner.
 * @param isReadOnly true for a check, which leaves the file's mode as it is
 * @throws ConfigError
 */
export function readKeysFile(path: string, log: Log, isReadOnly: boolean): AppKeys {
  return parseAppKeys(readOwnFile(path, log, isReadOnly));
}

/** The text of a file with keys, under the rules of `readKeysFile`. */
export function readOwnFile(path: string, log: Log, isReadOnly: boolean): string {
  const check = (found: Stats, fd: number): void => checkOwn(path, found, isReadOnly ? null : fd, log);
  return readConfiguredText(path, MAX_KEYS_BYTES, { noLink: true, check });
}

/** @throws ConfigError CONFIG_UNREADABLE */
export function writeKeysFile(path: string, keys: AppKeys): Promise<void> {
  return writeOwnFile(path, formatAppKeys(keys));
}

/** Writes the file atomically, readable by this user only. @throws ConfigError CONFIG_UNREADABLE */
export async function writeOwnFile(path: string, text: string): Promise<void> {
  try {
    await new DurableFiles().replace(path, text, 0o600);
  } catch (cause) {
    throw new ConfigError('CONFIG_UNREADABLE', `cannot write ${path}`, { cause });
  }
}

function checkOwn(path: string, { uid, mode }: Stats, fd: number | null, log: Log): void {
  const self = process.geteuid?.() ?? uid;
  if (uid !== self)
    throw new ConfigError(
      'CONFIG_UNREADABLE',
      `${path} belongs to user ${uid}, not to user ${self} this agent runs as`,
    );
  const text = (mode & 0o777).toString(8).padStart(4, '0');
  if ((mode & 0o022) !== 0)
    throw new ConfigError(
      'CONFIG_UNREADABLE',
      `${path} has mode ${text}, with which other users can write it; it must be 0600`,
    );
  if ((mode & 0o077) === 0) return;
  if (fd === null) return log.warn({ path, mode: text }, READABLE);
  // Existing images write the file with the default umask, and must keep working.
  try {
    fchmodSync(fd, 0o600);
    log.warn({ path, mode: text }, 'other users could read the application keys; the file now has mode 0600');
  } catch {
    log.warn({ path, mode: text }, READABLE);
  }
}
