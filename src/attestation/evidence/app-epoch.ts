import { claims } from '../event-log/boundary.ts';
import { malformedLog } from '../event-log/log-error.ts';
import type { RuntimeEvent } from './attestation.ts';
import { measuredEvents } from './measured-events.ts';
import type { VerifiedAttestation } from './verified.ts';

const PAYLOAD_BYTES = 4;

/**
 * The app epoch that the hardware measured for this boot (notes/attestation.md section 2.4). null means unknown, which is not
 * 0: an older guest, an enclave or a boot that has no keys yet may run under any epoch.
 * @throws VerificationError EVENT_LOG_MALFORMED, but not for a result of `verifyAttestation`, which has checked this
 */
export function measuredAppEpoch(verified: VerifiedAttestation): number | null {
  const { platform } = verified;
  return platform.kind === 'sev-snp' ? platform.mrConfig.appEpoch : appEpochIn(measuredEvents(verified));
}

/** The number in the boot's `app-epoch` event; null without one. @throws VerificationError EVENT_LOG_MALFORMED */
export function appEpochIn(events: readonly RuntimeEvent[]): number | null {
  const [payload, ...others] = claims(events, 'app-epoch');
  if (payload === undefined) return null;
  if (others.length > 0) malformedLog('more than one app-epoch event');
  if (payload.length !== PAYLOAD_BYTES) malformedLog(`app-epoch of ${payload.length} bytes`);
  return Buffer.from(payload).readUInt32BE();
}

/** The payload of that event. */
export function appEpochPayload(appEpoch: number): Uint8Array {
  const payload = Buffer.alloc(PAYLOAD_BYTES);
  payload.writeUInt32BE(appEpoch);
  return Uint8Array.from(payload);
}
