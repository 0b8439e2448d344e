import { type Command, InvalidArgumentError, Option } from 'commander';
import { readLogLevel } from '../daemon/config/log-level.ts';
import { hex, readHex } from '../lib/encoding/hex.ts';
import { FormatError, readOrThrow, tryRead } from '../lib/errors/format-error.ts';
import { readPath } from '../lib/files/path.ts';

/** Makes a reader the parser of an option: a wrong value is named, with exit status 2. */
export function optionValue<T>(read: (text: string) => T): (text: string) => T {
  return (text) =>
    readOrThrow(
      () => read(text),
      (reason) => new InvalidArgumentError(`It ${reason}.`),
    );
}

/** Parser of an option that may be repeated. */
export const several = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];

/** Parser of an option in hex; gives lower case without 0x. */
export function hexArgument(bytes: number): (text: string) => string {
  return optionValue((text) => hex(readHex(text, bytes)));
}

/** The same where a dropped value would stay allowed, as in a revocation. */
export function oneHexArgument(bytes: number): (text: string, before: string | undefined) => string {
  return (text, before) => once(hexArgument(bytes)(text), before);
}

/** The same for an option that may be repeated. */
export function hexArguments(bytes: number): (text: string, before?: readonly string[]) => readonly string[] {
  return (text, before) => several(hexArgument(bytes)(text), before);
}

/** @throws FormatError */
export function readEpoch(text: string): number {
  if (!/^\d+$/.test(text) || Number(text) > 0xffff_ffff) throw new FormatError('is no epoch, such as 0 or 1');
  return Number(text);
}

/** Parser of an option that names a root epoch or an app epoch. */
export const epochArgument = optionValue(readEpoch);

export function logLevelOption(fallback: string): Option {
  return new Option('--log-level <level>', 'trace, debug, info, warn, error, fatal or silent')
    .argParser(optionValue(readLogLevel))
    .default(fallback);
}

export function endpointOption(): Option {
  const description = 'unix socket or URL of the guest agent (default: /var/run/dstack.sock)';
  return new Option('--endpoint <address>', description).env('DSTACK_SIMULATOR_ENDPOINT');
}

/** Expands `~` in the options that name files: shells leave it alone in `--dir=~/keys`. */
export function expandPathOptions(command: Command): void {
  for (const option of command.options.filter(({ flags }) => /<(file|dir|path|eif)\b/.test(flags))) {
    const expand = (value: unknown): unknown => {
      if (Array.isArray(value)) return value.map(expand);
      const path = typeof value === 'string' && value.startsWith('~') ? tryRead(() => readPath(value)) : value;
      return path instanceof FormatError ? command.error(`error: ${option.long} ${path.message}`) : path;
    };
    const name = option.attributeName();
    if (command.getOptionValueSource(name) === 'cli')
      command.setOptionValueWithSource(name, expand(command.getOptionValue(name)), 'cli');
  }
}

/** The last value would win, and the one before it would be dropped without a word. */
export function once(value: string, before: string | undefined): string {
  if (before !== undefined && before !== value)
    throw new InvalidArgumentError(`Give this option once: it is ${before} already.`);
  return value;
}

export const ROOT_CA_HELP = "CA certificate of an https address, such as the KMS's root (default: the system's CAs)";

/** Gives hex with `0x` in front, as a chain has it. */
export const chainBytes = (length: number): ((text: string) => string) =>
  optionValue((text) => `0x${hex(readHex(text, length))}`);

export function chainAddress(text: string, before?: string): string {
  if (before !== undefined) throw new InvalidArgumentError('it may be given only once');
  return chainBytes(20)(text);
}

export function wholeNumber(text: string): number {
  if (!/^\d{1,15}$/.test(text)) throw new InvalidArgumentError('not a whole number');
  return Number(text);
}
