import { once } from 'node:events';
import { connect, type NetConnectOpts } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { DstackProcess } from './child.ts';
import { type CompleteResponse, unixClient } from './http.ts';

/** Why an agent has no keys. */
export interface Refusal {
  readonly text: string;
  readonly kmsCode: unknown;
}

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
  throw new Error(`${process.name} was not ready after ${START_MS / 1000} s`, { cause: last });
}

/** Waits until the process takes connections or the time is up. An attempt costs much less than a request that fails. */
export async function opened(process: DstackProcess, address: NetConnectOpts): Promise<void> {
  const deadline = performance.now() + START_MS;
  while (performance.now() < deadline && !(await listens(address))) await Promise.race([delay(30), process.failed]);
}

export async function listens(address: NetConnectOpts): Promise<boolean> {
  const socket = connect(address);
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

/** @throws Error for any status but 200 */
export function ok(response: CompleteResponse): CompleteResponse {
  if (response.status !== 200) throw new Error(`status ${response.status}: ${response.text}`);
  return response;
}

/** Waits for the agent's first attempt to get keys. Null if it has them. */
export async function refusalOf(
  { agentSocket }: { readonly agentSocket: string },
  process: DstackProcess,
): Promise<Refusal | null> {
  const client = unixClient(agentSocket);
  try {
    await answered(process, () => client.post('/Version', {}));
    const response = await client.post('/Info', {});
    if (response.status === 200) return null;
    const { error, kms_code: kmsCode } = response.json();
    return { text: String(error), kmsCode };
  } finally {
    await client.close();
  }
}
