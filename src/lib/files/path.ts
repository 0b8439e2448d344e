import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join, sep } from 'node:path';
import { FormatError } from '../errors/format-error.ts';

/**
 * A path from a file or an option, where no shell has expanded `~` to the home directory.
 * @throws FormatError
 */
export function readPath(text: string): string {
  if (text === '') throw new FormatError('must be a path, but is empty');
  if (/\p{Cc}/u.test(text)) throw new FormatError('must be a path, but has a line break or another control character');
  // A folder that is literally named `~` may hold root keys.
  if (!text.startsWith('~') || existsSync(text)) return text;
  if (text === '~' || text.startsWith('~/') || text.startsWith(`~${sep}`)) return join(homedir(), text.slice(1));
  throw new FormatError('must be a path: ~user is not expanded, so write the directory in full');
}
