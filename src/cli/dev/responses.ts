import { setTimeout as delay } from 'node:timers/promises';
import type { DstackProcess } from './child.js';
import type { Answer } from './http.js';

/** Milliseconds a process may take to answer its first request. */
const START_MS = 20_000;

/** Repeats a request until it succeeds, the process ends, or the time is up. */
export async function answered(process: DstackProcess, request: () => Promise<Answer>): Promise<void> {
  const deadline = performance.now() + START_MS;
  let last: unknown = 'no answer';
  while (performance.now() < deadline) {
    try {
      const answer = await Promise.race([request(), process.failed]);
      if (answer.status === 200) return;
      last = `status ${answer.status}: ${answer.text}`;
    } catch (error) {
      last = error;
    }
    await Promise.race([delay(50), process.failed]);
  }
  throw new Error(`${process.name} did not answer in ${START_MS} ms`, { cause: last });
}

/** @throws Error for any status but 200 */
export function ok(answer: Answer): Answer {
  if (answer.status !== 200) throw new Error(`status ${answer.status}: ${answer.text}`);
  return answer;
}
