import { type EvidenceOptions, STRANGERS } from '../attestation/evidence/evidence-source.js';
import { fairnessKey } from './caller/peer-key.js';
import type { CallContext } from './method.js';

/** Evidence made for a caller: it queues by the caller's fairness key, and ends with its deadline or connection. */
export function evidenceOptions({ caller, signal, waitMs }: CallContext): EvidenceOptions {
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), waitMs } };
}

/** The same for a call that anybody may make. */
export function strangerOptions({ caller, signal, waitMs }: CallContext, maxWaitMs = Infinity): EvidenceOptions {
  const patience = waitMs === null ? null : Math.min(waitMs, maxWaitMs);
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), lane: STRANGERS, waitMs: patience } };
}
