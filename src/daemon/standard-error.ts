import { constants, fstatSync, openSync, readFileSync, writeSync } from 'node:fs';

/** Where the bytes of a log go. No method waits or throws. */
export interface LogOutput {
  /** Takes as many of the bytes as it can, and returns their number. */
  take(bytes: Buffer): number;
  /** Returns a function that tells whether the bytes taken so far have left this process. */
  mark(): () => boolean;
}

/** A pipe, and the number of its bytes that a thread has written to the file behind it. */
export interface WriteRelay {
  readonly fd: number;
  written(): number;
}

let standardError: LogOutput | null = null;

/** Standard error, for all writers of this process, so that their lines stay in order. */
export function openStandardError(): LogOutput {
  return (standardError ??= descriptorOutput(nonBlockingStandardError()));
}

/** Makes later calls of `openStandardError` write through this relay. A regular file has no non-blocking mode. */
export function relayStandardError(relay: WriteRelay): void {
  let taken = 0;
  standardError = {
    take(bytes) {
      const length = writeWhatFits(relay.fd, bytes);
      taken += length;
      return length;
    },
    mark() {
      const end = taken;
      return () => relay.written() >= end;
    },
  };
}

/** @param fd must not block */
export function descriptorOutput(fd: number): LogOutput {
  return { take: (bytes) => writeWhatFits(fd, bytes), mark: () => () => true };
}

/** Writes as many bytes as possible and returns their number. Errors count as "not now". */
function writeWhatFits(fd: number, bytes: Buffer): number {
  let written = 0;
  try {
    while (written < bytes.length) written += writeSync(fd, bytes, written);
  } catch {
    // EAGAIN, ENOSPC, EPIPE or EIO: tried again later.
  }
  return written;
}

/**
 * Standard error as a non-blocking descriptor. It is opened anew where possible: O_NONBLOCK on the shared one would
 * also affect all other processes that write to the same pipe or terminal.
 */
function nonBlockingStandardError(): number {
  // No service runs on Windows, and the last line of a command may wait for its reader.
  if (process.platform === 'win32' || fstatSync(2).isFile()) return 2;
  try {
    return openSync(
      isOwnTerminal() ? '/dev/tty' : '/proc/self/fd/2',
      constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY,
    );
  } catch {
    // A socket, or another user's pipe. Node makes it non-blocking when it creates the stream; its own writes there may
    // fail.
    process.stderr.on('error', () => undefined);
    // Node leaves a terminal blocking, where Ctrl-S would stop the service.
    if (process.stderr.isTTY)
      (process.stderr as unknown as Record<string, { setBlocking(on: boolean): void }>)['_handle']?.setBlocking(false);
    return 2;
  }
}

/** True if standard error is the controlling terminal, which /dev/tty opens even if another user owns the device. */
function isOwnTerminal(): boolean {
  const { rdev } = fstatSync(2);
  return rdev !== 0 && readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)?.split(' ')[4] === String(rdev);
}
