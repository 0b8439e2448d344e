// A thread that verifies evidence.
import { setPriority } from 'node:os';
import { parentPort, workerData } from 'node:worker_threads';
import type { ThreadData } from './messages.ts';

/** Nice value: a third of the main thread's share when both want a core. */
const BEHIND = 5;

// Lowers the priority of this thread alone (on Linux it is per thread), so that the main thread, which answers calls,
// goes first when cores are short.
try {
  setPriority(BEHIND);
} catch {
  // Not permitted here: the threads then have equal priority.
}
// Loaded only now, at low priority: loading the verifier's modules takes longer than any verification.
const { serve } = await import('./serve.ts');
if (parentPort !== null) serve(parentPort, workerData as ThreadData);
