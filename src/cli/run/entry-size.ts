import { CommandError } from '../../lib/errors/command-error.ts';

/** Linux's MAX_ARG_STRLEN, for `NAME=value` with its NUL. */
const MAX_ENTRY_BYTES = 131_072;

/** @throws CommandError if no program could be started with this variable */
export function checkEntrySize(name: string, value: string): void {
  if (Buffer.byteLength(`${name}=${value}`) >= MAX_ENTRY_BYTES)
    throw new CommandError('USAGE', `${name} is too long for an environment variable (128 KiB with its name)`);
}
