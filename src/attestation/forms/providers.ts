// The answers of providers that keep a machine's quote apart from the agent's `tcb_info`, or below the top.
import { orNull } from '../../lib/errors/base.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { ScaleWriter } from '../../lib/encoding/scale-write.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseQuote } from '../tdx/quote.ts';
import { decodeAttestation } from '../wire/decode.ts';
import type { Fields } from './answer-fields.ts';

/** Phala Cloud lists the chain of the application's certificate here. Only the first is the machine's own. */
export const PHALA_CHAIN = 'app_certificates';

/** The fields with the quote and its event log in an answer of Phala Cloud or of a NEAR MPC node; null for any other. */
export function providerFields(answer: Fields): Fields | null {
  const [chain, participant] = [answer[PHALA_CHAIN], answer['tee_participant_info']];
  if (Array.isArray(chain) && isJsonObject(chain[0])) return { quote: chain[0]['quote'], tcb_info: answer['tcb_info'] };
  return isJsonObject(participant) && isJsonObject(participant['Dstack']) ? participant['Dstack'] : null;
}

/**
 * Phala Cloud makes its `quote` by cutting the head off a versioned attestation. The rest still follows the quote, and
 * has the VM configuration, without which no OS image can be checked.
 * @returns null if nothing of that kind follows
 */
export function attestationAround(quote: Uint8Array): { readonly bytes: Uint8Array; readonly config: string } | null {
  return orNull(VerificationError, () => {
    const signed = parseQuote(quote).signedRegion.length;
    const end = signed + 4 + new DataView(quote.buffer, quote.byteOffset).getUint32(signed, true);
    // Zeros pad a quote, and the number of events follows them.
    const length = quote.findIndex((byte, at) => at >= end && byte !== 0);
    if (length === -1) return null;
    const bytes = new ScaleWriter().u8(0).u8(0).compact(length).raw(quote).finish();
    return { bytes, config: decodeAttestation(bytes).stack.config };
  });
}
