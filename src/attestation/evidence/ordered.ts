import { isSystemReady } from '../event-log/boundary.ts';
import { measuredEvents } from './measured-events.ts';
import type { VerifiedAttestation } from './verified.ts';

/** The nonce that marks an enclave's document as ordered, where its caller has given none. */
export const ORDERED_NONCE: Uint8Array = new TextEncoder().encode('dstack-ordered');

/** True if an application may have asked for this evidence, over bytes of anybody's choice (spec/key-release.md section 5.4). */
export function isOrdered(verified: VerifiedAttestation): boolean {
  const { platform } = verified;
  if (platform.kind === 'nitro-enclave') return (platform.document.nonce?.length ?? 0) > 0;
  return isSystemReady(measuredEvents(verified));
}
