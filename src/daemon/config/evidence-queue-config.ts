import { z } from 'zod';
import type { QuoteLimits } from '../../attester/quote-admission.ts';

const PER_PEER = 32;

/**
 * `core.evidence_queue` of the KMS, `default.core.evidence_queue` of the agent: the queue for the evidence device
 * (docs/design/guest-agent.md).
 */
export const evidenceQueueTable = z
  .strictObject({
    /**
     * How many requests for this machine's evidence may be pending, up to 4096. [Requests of unauthenticated
     * callers](docs/reference/limits.md#the-queue-before-a-device) are counted apart, against the same limits.
     */
    max_callers: z.number().int().min(1).max(4_096).default(64),
    /** How many of those may come from one peer. On a unix socket, each process counts as one peer. */
    max_callers_per_peer: z.number().int().min(1).max(4_096).optional(),
    /** For how many seconds the service's own requests wait in that queue. */
    max_wait: z.number().int().min(1).max(3_600).default(120),
  })
  .superRefine(({ max_callers: all, max_callers_per_peer: own }, context) => {
    if (own !== undefined && own > all)
      context.addIssue({
        code: 'custom',
        path: ['max_callers_per_peer'],
        message: `must be at most max_callers, ${all}`,
      });
  });

export function quoteLimitsOf({
  max_callers: maxCallers,
  max_callers_per_peer: own,
  max_wait: seconds,
}: z.infer<typeof evidenceQueueTable>): QuoteLimits {
  return { maxCallers, maxCallersPerPeer: own ?? Math.min(PER_PEER, maxCallers), waitMs: seconds * 1_000 };
}
