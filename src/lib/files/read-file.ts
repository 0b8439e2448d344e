import { closeSync, constants, fstatSync, openSync, readSync, type Stats } from 'node:fs';
import { type FileHandle, open, stat } from 'node:fs/promises';
import { DstackError, isError } from '../errors/base.ts';

export type FileCode = 'FILE_ABSENT' | 'FILE_UNREADABLE' | 'FILE_NOT_REGULAR' | 'FILE_TOO_LARGE' | 'FILE_REPLACED';

/** A file cannot be read whole. The message names it. */
export class FileError extends DstackError<FileCode> {}

export interface FileDemands {
  /** Refuse a link instead of following it. */
  readonly noLink?: boolean;
  /** Checks the opened file, since its name may lead to another by then. Throws to refuse. */
  readonly check?: (found: Stats, fd: number) => void;
}

/** Bytes to ask for at a time when the file states less: files of the kernel do not state their size. */
const CHUNK = 65_536;

/**
 * The whole content of a regular file of at most `maxBytes`.
 * @throws FileError; what `check` throws
 */
export async function readWholeFile(path: string, maxBytes: number, demands: FileDemands = {}): Promise<Buffer> {
  let file: FileHandle | null = null;
  try {
    file = await open(path, flagsOf(demands));
    const chunks = [];
    let left = maxBytes;
    for (let size = checkedSize(path, maxBytes, await file.stat(), file.fd, demands); ; size = CHUNK) {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(size), 0, size, null);
      if (bytesRead === 0) return joined(chunks);
      chunks.push(buffer.subarray(0, bytesRead));
      if ((left -= bytesRead) < 0) throw tooLarge(path, maxBytes);
    }
  } catch (cause) {
    throw asFileError(path, cause);
  } finally {
    await file?.close();
  }
}

/** The same without leaving the event loop: for files that decide how a service starts or what it may release. */
export function readWholeFileSync(path: string, maxBytes: number, demands: FileDemands = {}): Buffer {
  let fd: number | null = null;
  try {
    fd = openSync(path, flagsOf(demands));
    const chunks = [];
    let left = maxBytes;
    for (let size = checkedSize(path, maxBytes, fstatSync(fd), fd, demands); ; size = CHUNK) {
      const chunk = Buffer.alloc(size);
      const bytesRead = readSync(fd, chunk, 0, size, null);
      if (bytesRead === 0) return joined(chunks);
      chunks.push(chunk.subarray(0, bytesRead));
      if ((left -= bytesRead) < 0) throw tooLarge(path, maxBytes);
    }
  } catch (cause) {
    throw asFileError(path, cause);
  } finally {
    if (fd !== null) closeSync(fd);
  }
}

/** A small file is copied, so that it does not keep a whole chunk alive. */
function joined(chunks: readonly Buffer[]): Buffer {
  const [first, second] = chunks;
  return first !== undefined && second === undefined && first.length >= CHUNK ? first : Buffer.concat(chunks);
}

/** Without O_NONBLOCK, opening a pipe would wait for a writer. */
function flagsOf({ noLink = false }: FileDemands): number {
  return constants.O_RDONLY | constants.O_NONBLOCK | (noLink ? constants.O_NOFOLLOW : 0);
}

/** Checks the opened file. Returns the number of bytes to ask for first. */
function checkedSize(path: string, maxBytes: number, found: Stats, fd: number, { check }: FileDemands): number {
  if (!found.isFile()) throw new FileError('FILE_NOT_REGULAR', `${path} is not a regular file`);
  check?.(found, fd);
  return Math.min(Math.max(found.size, CHUNK), maxBytes + 1);
}

function tooLarge(path: string, maxBytes: number): FileError {
  return new FileError('FILE_TOO_LARGE', `${path} is larger than ${maxBytes} bytes`);
}

/** Errors of the file system have a `code`; those of `check` are passed on. */
function asFileError(path: string, cause: unknown): unknown {
  if (cause instanceof DstackError || !isError(cause) || !('syscall' in cause)) return cause;
  const isAbsent = 'code' in cause && cause.code === 'ENOENT';
  return new FileError(isAbsent ? 'FILE_ABSENT' : 'FILE_UNREADABLE', `cannot read ${path}`, { cause });
}

export async function isDirectory(path: string): Promise<boolean> {
  return (await stat(path).catch(() => null))?.isDirectory() ?? false;
}

/** null for ENOENT. Every other error of the file system passes. */
export function unlessAbsent<T>(work: Promise<T>): Promise<T | null> {
  return work.catch((error: NodeJS.ErrnoException) => (error.code === 'ENOENT' ? null : Promise.reject(error)));
}
