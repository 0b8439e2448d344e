import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { TdxEvent } from '../evidence/attestation.ts';
import { eventDigest, eventPreimage, RUNTIME_EVENT_TYPE } from './runtime-event.ts';

/**
 * Checks digest and preimage of V2 run-time events against their content. Both are redundant and may have been
 * stripped, so either may be missing, but one that is present must be right. (Existing verifiers demand both, and so
 * refuse every stripped V2 event: notes/attestation.md sections 2.7 and T6.) V1 events have no preimage, and their
 * digest is ignored.
 * @throws VerificationError EVENT_DIGEST_MISMATCH
 */
export function checkV2Events(events: readonly TdxEvent[]): void {
  for (const [i, { eventType, version, event, eventPayload, digest, preimage }] of events.entries()) {
    if (eventType !== RUNTIME_EVENT_TYPE || version !== 2) continue;
    const runtimeEvent = { event, payload: eventPayload, version } as const;
    if (digest.length > 0 && !Buffer.from(eventDigest(runtimeEvent, 'sha384')).equals(digest)) {
      throw new VerificationError('EVENT_DIGEST_MISMATCH', `V2 runtime event ${i} digest does not match its content`);
    }
    if (preimage !== null && preimage.toLowerCase() !== hex(eventPreimage(runtimeEvent))) {
      throw new VerificationError('EVENT_DIGEST_MISMATCH', `V2 runtime event ${i} preimage does not match its content`);
    }
  }
}
