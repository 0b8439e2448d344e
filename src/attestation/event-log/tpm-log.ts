import type { TpmEvent } from '../evidence/attestation.ts';
import { MAX_OWN_EVENTS } from './limits.ts';
import { malformedLog } from './log-error.ts';
import { TcgLogReader } from './tcg-log.ts';

/** Some firmware ends its log with this mark, other firmware has none (notes/attestation.md section 2.5, trap T25). */
const END_MARK = 0xffff_ffff;
const EV_NO_ACTION = 3;
const TPM_ALG_SHA256 = 0x000b;

/**
 * Parses the firmware log of a TPM, `/sys/kernel/security/tpm0/binary_bios_measurements` (TCG crypto-agile format),
 * into the events that extended the SHA-256 bank, in order. Events of type EV_NO_ACTION extend nothing and are dropped,
 * as are those without a SHA-256 digest. At most 4 MiB and 16 384 events.
 * @throws VerificationError EVENT_LOG_MALFORMED when truncated or out of bounds
 */
export function parseTpmLog(log: Uint8Array): TpmEvent[] {
  const reader = new TcgLogReader(log);
  const events: TpmEvent[] = [];
  for (let count = 0; reader.left > 0 && reader.peek() !== END_MARK; count++) {
    if (count >= MAX_OWN_EVENTS) malformedLog(`more than ${MAX_OWN_EVENTS} events`);
    const { register, eventType, digests } = reader.record();
    const found = digests.find(({ algorithm }) => algorithm === TPM_ALG_SHA256);
    if (eventType !== EV_NO_ACTION && found !== undefined) events.push({ pcrIndex: register, digest: found.digest });
  }
  return events;
}
