import { equalBytes } from '../../lib/encoding/bytes.js';
import { hex } from '../../lib/encoding/hex.js';
import { VerificationError } from '../../lib/errors/verification-error.js';
import { BOOT_MR_DONE } from '../event-log/boundary.js';
import { replayWithMark } from '../event-log/replay.js';
import type { RuntimeEvent } from '../evidence/attestation.js';
import { type Pcrs, quotedPcr } from './pcrs.js';

/**
 * Checks that the whole run-time event log replays to PCR 14.
 * @returns PCR 14 after `boot-mr-done`
 * @throws VerificationError TPM_PCR_MISSING, TPM_PCR14_MISMATCH
 */
export function checkPcr14(pcrs: Pcrs, events: readonly RuntimeEvent[], bank: 'sha256' | 'sha384'): Uint8Array {
  const quoted = quotedPcr(pcrs, 14);
  const { end, atMark } = replayWithMark(events, bank, BOOT_MR_DONE);
  if (equalBytes(quoted, end)) return atMark;
  throw new VerificationError('TPM_PCR14_MISMATCH', `PCR14 mismatch, quoted: ${hex(quoted)}, replayed: ${hex(end)}`);
}
