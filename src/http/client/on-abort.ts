import { setMaxListeners } from 'node:events';

/**
 * Calls `aborted` when one of the signals aborts from now on. `AbortSignal.any` would leak memory in signals that live
 * as long as the process.
 * @returns removes the listeners
 */
export function onAbort(signals: readonly AbortSignal[], aborted: () => void): () => void {
  for (const signal of signals) {
    // One listener for each concurrent request is normal: no warning.
    setMaxListeners(0, signal);
    signal.addEventListener('abort', aborted);
  }
  return () => {
    for (const signal of signals) signal.removeEventListener('abort', aborted);
  };
}
