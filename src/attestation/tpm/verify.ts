import { VerificationError } from '../../lib/errors/verification-error.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { publicKeyOf } from '../../lib/x509/path.ts';
import { earliestEnd } from '../../lib/x509/time-window.ts';
import type { TpmEvent, TpmQuote } from '../evidence/attestation.ts';
import { type AkChainOptions, verifyAkChain } from './ak-chain.ts';
import { parseTpmAttest } from './attest.ts';
import { gcpProjectOf } from './gcp-project.ts';
import { checkedPcrs, checkFirmwareLog, type Pcrs } from './pcrs.ts';
import { checkTpmSignature } from './signature.ts';

/** Contents of a genuine vTPM quote. */
export interface VerifiedTpmQuote {
  /** Qualifying data of the quote. */
  readonly extraData: Uint8Array;
  /** SHA-256 bank. */
  readonly pcrs: Pcrs;
  /** The firmware's events, which replay to the quoted value of every PCR they extend. */
  readonly eventLog: readonly TpmEvent[];
  /** The number of the vTPM's Google Cloud project, in decimal; null if its certificate names none, or is not marked as production. */
  readonly gcpProject: string | null;
  /** Unix seconds; the first certificate or revocation list in use expires then. */
  readonly validUntil: number;
}

/**
 * Verifies that a vTPM quote is genuine, by the checks of notes/attestation.md section 8 in their order. The qualifying
 * data are returned, not checked; signer name, clock and platform field are ignored.
 * @throws VerificationError of the TPM and X.509 codes, EVENT_LOG_MALFORMED; CollateralError when a certificate or list
 *   is unavailable
 */
export async function verifyTpmQuote(quote: TpmQuote, options: AkChainOptions): Promise<VerifiedTpmQuote> {
  const attest = parseTpmAttest(quote.message);
  const pcrs = checkedPcrs(attest, quote.pcrValues);
  checkFirmwareLog(quote.eventLog, pcrs);
  const akCert = options.memory?.parse(quote.akCert) ?? parseCertificate(quote.akCert);
  checkTpmSignature(akKey(akCert), quote.message, quote.signature);
  const windows = await verifyAkChain(akCert, options);
  return {
    extraData: attest.extraData,
    pcrs,
    eventLog: quote.eventLog,
    gcpProject: gcpProjectOf(akCert),
    validUntil: earliestEnd(windows),
  };
}

function akKey(akCert: ReturnType<typeof parseCertificate>): ReturnType<typeof publicKeyOf> {
  try {
    return publicKeyOf(akCert, 'ec-or-rsa');
  } catch (cause) {
    if (!(cause instanceof VerificationError)) throw cause;
    throw new VerificationError('TPM_AK_KEY_UNSUPPORTED', 'the attestation key is neither RSA nor on P-256', { cause });
  }
}
