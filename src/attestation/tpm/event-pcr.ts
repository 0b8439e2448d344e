import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { BOOT_MR_DONE } from '../event-log/boundary.ts';
import { replayWithMark } from '../event-log/replay.ts';
import type { RuntimeEvent } from '../evidence/attestation.ts';
import { type Pcrs, quotedPcr } from './pcrs.ts';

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
