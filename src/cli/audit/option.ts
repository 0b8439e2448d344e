import { CommandError } from '../../lib/errors/command-error.js';
import { readOrThrow } from '../../lib/errors/format-error.js';

/** The value of an option, as `read` finds it. @throws CommandError USAGE, naming the option */
export function option<T>(name: string, read: () => T): T {
  return readOrThrow(read, (reason) => new CommandError('USAGE', `${name} ${reason}`));
}
