import type { TpmQuote } from '../../attestation/evidence/attestation.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { deviceFailed } from '../device-failure.ts';
import type { TpmClient } from './client.ts';
import { TPM_ALG } from './constants.ts';
import { createEndorsementPrimary, flushContext } from './context.ts';
import { sha256Selection, tpmSized, tpmU16 } from './marshal.ts';
import { readNv } from './nv.ts';
import { readPcrs } from './pcr.ts';

/** Firmware, boot loader, and the run-time events (notes/attestation.md section 1.7). */
const QUOTED_PCRS = [0, 2, 14] as const;

const QUALIFYING_BYTES = 32;
const MAX_ATTEST = 4096;

/** NV indices of the certificates and templates of Google's attestation keys (notes/attestation.md section 1.7). */
const GCP_NV = {
  ecc: { certificate: 0x01c1_0002, template: 0x01c1_0003 },
  rsa: { certificate: 0x01c1_0000, template: 0x01c1_0001 },
} as const;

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

interface AttestationKey {
  readonly handle: number;
  /** DER. */
  readonly certificate: Uint8Array;
}

/**
 * Runs `work` with the attestation key Google certified: the ECC key if there is one, else the RSA key. The TPM creates
 * it again from its template, since the same template under the same hierarchy gives the same key. It is flushed
 * afterwards, also when `work` fails.
 * @throws EvidenceSourceError DEVICE_ABSENT when the TPM has none
 */
async function withAttestationKey<T>(tpm: TpmClient, work: (key: AttestationKey) => Promise<T>): Promise<T> {
  const key = await loadKey(tpm);
  let result: T;
  try {
    result = await work(key);
  } catch (error) {
    // Report the first error, not that of the flush. If the flush fails, closing the device unloads the key.
    await flush(tpm, key.handle).catch(() => {});
    throw error;
  }
  await flush(tpm, key.handle);
  return result;
}

async function loadKey(tpm: TpmClient): Promise<AttestationKey> {
  try {
    return await create(tpm, GCP_NV.ecc);
  } catch (error) {
    if (!(error instanceof EvidenceSourceError) || !(error.code === 'DEVICE_ABSENT' || error.code === 'DEVICE_FAILED'))
      throw error;
    return create(tpm, GCP_NV.rsa);
  }
}

async function create(
  tpm: TpmClient,
  { certificate, template }: (typeof GCP_NV)[keyof typeof GCP_NV],
): Promise<AttestationKey> {
  // Both are read before the key is created, so that no unusable key is loaded.
  const der = await readNv(tpm, certificate);
  return { handle: await createEndorsementPrimary(tpm, await readNv(tpm, template)), certificate: der };
}

function flush(tpm: TpmClient, handle: number): Promise<null> {
  return tpm.run(flushContext(handle), () => null);
}
