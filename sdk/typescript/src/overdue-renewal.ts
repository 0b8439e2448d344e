// An agent keeps its stream open and silent while renewals fail, so the SDK watches the time and asks for the reason.
import { DstackError } from './dstack-error.ts';
import type { Svid } from './svid.ts';
import { fetchSvids } from './workload-api.ts';

/** The agent renews after half of the lifetime. */
const OVERDUE_AFTER = 3 / 5;
/** Milliseconds by which the KMS backdates a certificate. */
const BACKDATED_MS = 60_000;
/** The longest wait for the agent's reason, in milliseconds and as a part of the time that is left. */
const PATIENCE = { ms: 5_000, part: 1 / 10 };

/** When the renewal of an SVID that has just arrived is overdue, in unix milliseconds. */
export function overdueAt({ notBefore, notAfter }: Svid): number {
  // An agent that works gives out none with less than half of its lifetime.
  const issued = Math.max(notBefore + BACKDATED_MS, 2 * Date.now() - notAfter);
  return issued + (notAfter - issued) * OVERDUE_AFTER;
}

/** @returns null if the agent gives no reason */
export async function askWhyOverdue(endpoint: string | undefined, svid: Svid): Promise<DstackError | 'renewed' | null> {
  const waitMs = Math.min(PATIENCE.ms, (svid.notAfter - Date.now()) * PATIENCE.part);
  const signal = AbortSignal.timeout(Math.max(1, Math.ceil(waitMs)));
  try {
    for await (const { notAfter } of fetchSvids(endpoint, signal, { 'dstack-require-renewed': 'true' }))
      return notAfter > svid.notAfter ? 'renewed' : null;
    return null;
  } catch (error) {
    return signal.aborted ? new DstackError('TIMEOUT', 'the guest agent does not answer') : (error as DstackError);
  }
}

export function overdueError({ notAfter }: Svid, cause: DstackError | null): DstackError {
  const end = new Date(notAfter).toISOString();
  const reason =
    cause?.message ?? "the guest agent's log says why, such as that the KMS is down or refuses this version";
  return new DstackError(
    'RENEWAL_OVERDUE',
    `the SVID has not been renewed, and every connection is refused from ${end} on: ${reason}`,
    { cause },
  );
}
