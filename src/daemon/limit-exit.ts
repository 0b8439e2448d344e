import { loadNative } from '../native/loader.ts';

/** Milliseconds for the rest of an ordinary exit. */
const EXIT_MS = 3_000;

/** Lets `process.exit` end this process even while one of libuv's threads waits for a disk. That takes the addon. */
export function limitExit(): void {
  process.once('exit', (status) => {
    try {
      loadNative().exitAfter({ status: status & 0xff, delayMs: EXIT_MS });
    } catch {
      // The exit then waits for the disk.
    }
  });
}
