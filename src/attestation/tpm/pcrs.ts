import { createHash } from 'node:crypto';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { malformedLog } from '../event-log/log-error.ts';
import type { PcrValue, TpmEvent } from '../evidence/attestation.ts';
import type { TpmAttest } from './attest.ts';

const TPM_ALG_SHA256 = 0x000b;
const PCR_BYTES = 32;

/** Values of the SHA-256 bank by PCR index, 32 bytes each. */
export type Pcrs = ReadonlyMap<number, Uint8Array>;

/**
 * Checks the PCR values beside a quote against the quote's selection and digest (notes/attestation.md section 8). They
 * must have the indices and the order of the selection.
 * @throws VerificationError TPM_PCR_SELECTION_MISMATCH, TPM_PCR_BANK_UNSUPPORTED, TPM_PCR_VALUE_INVALID,
 *   TPM_PCR_DIGEST_MISMATCH
 */
export function checkedPcrs({ selections, pcrDigest }: TpmAttest, values: readonly PcrValue[]): Pcrs {
  const selected = selections.flatMap(({ indices }) => indices);
  const given = values.map(({ index }) => index);
  if (selected.length !== given.length || selected.some((index, i) => index !== given[i])) {
    throw new VerificationError(
      'TPM_PCR_SELECTION_MISMATCH',
      `PCR values of ${given.join(', ')} do not match the quote's selection`,
    );
  }
  if (new Set(selected).size !== selected.length)
    throw new VerificationError('TPM_PCR_SELECTION_MISMATCH', 'the quote selects a PCR twice');
  if (selections.some(({ algorithm }) => algorithm !== TPM_ALG_SHA256))
    throw new VerificationError('TPM_PCR_BANK_UNSUPPORTED', 'the quote is not over the SHA-256 bank');
  const digest = createHash('sha256');
  for (const { index, value } of values) {
    if (value.length !== PCR_BYTES)
      throw new VerificationError('TPM_PCR_VALUE_INVALID', `PCR ${index} has ${value.length} bytes, not ${PCR_BYTES}`);
    digest.update(value);
  }
  if (!digest.digest().equals(pcrDigest)) throw new VerificationError('TPM_PCR_DIGEST_MISMATCH', 'PCR digest mismatch');
  return new Map(values.map(({ index, value }) => [index, value]));
}

/**
 * Checks that the firmware log replays to the quoted values. PCRs without an event in the log are skipped, for instance
 * PCR 14, which the run-time events extend.
 * @throws VerificationError EVENT_LOG_MALFORMED for a digest that is not SHA-256, TPM_EVENT_LOG_MISMATCH
 */
export function checkFirmwareLog(events: readonly TpmEvent[], pcrs: Pcrs): void {
  for (const [index, quoted] of pcrs) {
    const ofPcr = events.filter(({ pcrIndex }) => pcrIndex === index);
    if (ofPcr.length === 0) continue;
    const replayed = replayPcr(ofPcr);
    if (!equalBytes(replayed, quoted)) {
      throw new VerificationError(
        'TPM_EVENT_LOG_MISMATCH',
        `PCR ${index} replay mismatch: expected ${hex(quoted)}, got ${hex(replayed)}`,
      );
    }
  }
}

/**
 * Replays events into a PCR: from zeros, SHA-256(PCR ‖ digest) per event.
 * @throws VerificationError EVENT_LOG_MALFORMED
 */
export function replayPcr(events: readonly TpmEvent[]): Uint8Array {
  let value: Uint8Array = new Uint8Array(PCR_BYTES);
  for (const { digest } of events) {
    if (digest.length !== PCR_BYTES) malformedLog(`a digest of ${digest.length} bytes, not ${PCR_BYTES}`);
    value = createHash('sha256').update(value).update(digest).digest();
  }
  return value;
}

/**
 * The 32 bytes of one PCR.
 * @throws VerificationError TPM_PCR_MISSING when the quote does not cover it
 */
export function quotedPcr(pcrs: Pcrs, index: number): Uint8Array {
  const value = pcrs.get(index);
  if (value === undefined) throw new VerificationError('TPM_PCR_MISSING', `the quote does not cover PCR ${index}`);
  return value;
}
