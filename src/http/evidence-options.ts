import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import { fairnessKey } from './caller/peer-key.ts';
import type { CallContext } from './method.ts';

/** Evidence made for a caller: it queues by the caller's fairness key, and ends with its deadline or connection. */
export function evidenceOptions({ caller, signal, waitMs }: CallContext): EvidenceOptions {
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), waitMs } };
}

/** The same for a call that anybody may make. A joining KMS has evidence, so a flood without any cannot keep it out. */
export function strangerOptions({ caller, signal, waitMs }: CallContext): EvidenceOptions {
  const strangers = caller.evidence.status === 'verified' ? 'attested' : 'anonymous';
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), strangers, waitMs } };
}
