import type { TpmQuote } from '../../attestation/evidence/attestation.js';
import { deviceFailed } from '../device-failure.js';
import { withAttestationKey } from './attestation-key.js';
import type { TpmClient } from './client.js';
import { TPM_ALG } from './constants.js';
import { sha256Selection, tpmSized, tpmU16 } from './marshal.js';
import { readPcrs } from './pcr.js';

/** Firmware, boot loader, and the run-time events (notes/attestation.md section 1.7). */
const QUOTED_PCRS = [0, 2, 14] as const;

const QUALIFYING_BYTES = 32;
const MAX_ATTEST = 4096;

/** A quote without the firmware's log and the platform's name. */
export type BareTpmQuote = Pick<TpmQuote, 'message' | 'signature' | 'pcrValues' | 'akCert'>;

/**
 * Makes a quote by Google's attestation key over PCRs 0, 2 and 14 of the SHA-256 bank, and reads their values right
 * after it. A PCR may be extended in between, so the caller must check that the values match the quote.
 * @param qualifyingData 32 bytes
 * @throws EvidenceSourceError
 */
export function makeTpmQuote(tpm: TpmClient, qualifyingData: Uint8Array): Promise<BareTpmQuote> {
  if (qualifyingData.length !== QUALIFYING_BYTES)
    throw new TypeError(`qualifyingData must be ${QUALIFYING_BYTES} bytes, not ${qualifyingData.length}`);
  const parameters = [tpmSized(qualifyingData), tpmU16(TPM_ALG.null), sha256Selection(QUOTED_PCRS)];
  return withAttestationKey(tpm, async ({ handle, certificate }) => {
    const { message, signature } = await tpm.run(
      { name: 'quote', handles: [handle], authorized: true, parameters },
      (reader) => ({
        message: Uint8Array.from(reader.sized(MAX_ATTEST, 'attest')),
        // Followed by the response's authorisation area, as the wire format has it (notes/attestation.md section 1.7).
        signature: Uint8Array.from(reader.rest()),
      }),
    );
    if (message.length === 0) throw deviceFailed('the TPM gave an empty quote');
    return { message, signature, pcrValues: await readPcrs(tpm, QUOTED_PCRS), akCert: certificate };
  });
}
