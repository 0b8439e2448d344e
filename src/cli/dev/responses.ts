import { setTimeout as delay } from 'node:timers/promises';
import type { DstackProcess } from './child.js';
import type { CompleteResponse } from './http.js';

/** Milliseconds a process may take to answer its first request. */
const START_MS = 20_000;

/** Repeats a request until it succeeds, the process ends, or the time is up. */
export async function answered(process: DstackProcess, request: () => Promise<CompleteResponse>): Promise<void> {
  const deadline = performance.now() + START_MS;
  let last: unknown = 'no answer';
  while (performance.now() < deadline) {
    try {
      const response = await Promise.race([request(), process.failed]);
      if (response.status === 200) return;
      last = `status ${response.status}: ${response.text}`;
    } catch (error) {
      last = error;
    }
    await Promise.race([delay(50), process.failed]);
  }
  throw new Error(`${process.name} did not answer in ${START_MS} ms`, { cause: last });
}

/** @throws Error for any status but 200 */
export function ok(response: CompleteResponse): CompleteResponse {
  if (response.status !== 200) throw new Error(`status ${response.status}: ${response.text}`);
  return response;
}
