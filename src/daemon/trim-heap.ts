import { loadNative } from '../native/loader.ts';

const EVERY_MS = 1_000;
/** An agent stays below this under its application's prpc calls, which therefore pay nothing for it. */
const FROM_BYTES = 112 * 2 ** 20;

/** By itself, malloc keeps the room of a crowd's TLS handshakes and connections for as long as the process runs. */
export function keepHeapTrimmed(): void {
  const timer = setInterval(() => {
    try {
      if (process.memoryUsage.rss() > FROM_BYTES) loadNative().trimHeap();
    } catch {
      // Without the addon, the memory stays with this process.
      clearInterval(timer);
    }
  }, EVERY_MS).unref();
}
