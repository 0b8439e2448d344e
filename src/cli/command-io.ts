import { decodeText } from '../lib/encoding/text.ts';
import { readOrThrow } from '../lib/errors/format-error.ts';
import { VerifyInputError } from '../lib/errors/verify-input-error.ts';

/** Input and output of a command. */
export interface CommandIo {
  /** `-` is standard input. */
  readFile(path: string, maxBytes?: number): Promise<Uint8Array>;
  /** Unix seconds. */
  now(): number;
  /** Lines for standard output and standard error, without newline. */
  out(line: string): void;
  err(line: string): void;
}

/** @throws VerifyInputError INPUT_UNREADABLE */
export async function readInputText(path: string, io: Pick<CommandIo, 'readFile'>): Promise<string> {
  const bytes = await readInput(path, io);
  return readContent(path, () => decodeText(bytes));
}

/** Runs a reader of a file's content, and puts the path before its error. @throws VerifyInputError INPUT_UNREADABLE */
export function readContent<T>(path: string, read: () => T): T {
  return readOrThrow(read, (reason) => new VerifyInputError('INPUT_UNREADABLE', `${path} ${reason}`));
}

/** The same for the value of an option. @throws VerifyInputError USAGE */
export function readOption<T>(name: string, read: () => T): T {
  return readOrThrow(read, (reason) => new VerifyInputError('USAGE', `${name} ${reason}`));
}

/** @throws VerifyInputError INPUT_UNREADABLE */
export async function readInput(path: string, io: Pick<CommandIo, 'readFile'>, maxBytes?: number): Promise<Uint8Array> {
  try {
    return await io.readFile(path, maxBytes);
  } catch (cause) {
    throw new VerifyInputError('INPUT_UNREADABLE', `cannot read ${path === '-' ? 'standard input' : path}`, { cause });
  }
}
