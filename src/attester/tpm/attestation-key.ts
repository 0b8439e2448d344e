import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.js';
import type { TpmClient } from './client.js';
import { createEndorsementPrimary, flushContext } from './context.js';
import { readNv } from './nv.js';

/** NV indices of the certificates and templates of Google's attestation keys (notes/attestation.md section 1.7). */
const GCP_NV = {
  ecc: { certificate: 0x01c1_0002, template: 0x01c1_0003 },
  rsa: { certificate: 0x01c1_0000, template: 0x01c1_0001 },
} as const;

export interface AttestationKey {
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
export async function withAttestationKey<T>(tpm: TpmClient, work: (key: AttestationKey) => Promise<T>): Promise<T> {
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
