import type { HandlerContext } from '@connectrpc/connect';
import type { EvidenceOptions } from '../attestation/evidence/evidence-source.ts';
import { callOf } from './call.ts';
import { fairnessKey } from './caller/peer-key.ts';

/** Evidence made for a caller: it queues by the caller's fairness key, and ends with its deadline or connection. */
export function evidenceOptions(context: Pick<HandlerContext, 'values'>): EvidenceOptions {
  const { caller, signal, waitMs } = callOf(context);
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), waitMs } };
}

/** The same for a call that anybody may make. A joining KMS has evidence, so a flood without any cannot keep it out. */
export function strangerOptions(context: Pick<HandlerContext, 'values'>): EvidenceOptions {
  const { caller, signal, waitMs } = callOf(context);
  const strangers = caller.evidence.status === 'verified' ? 'attested' : 'anonymous';
  return { signal, requester: { fairnessKey: fairnessKey(caller.peer), strangers, waitMs } };
}
