import type { EvidenceOptions, EvidenceSource, NsmRequest } from '../attestation/evidence/evidence-source.ts';
import { invalidArgument } from '../lib/errors/service-error.ts';
import { hasTdx } from './quote.ts';
import { unsupportedPlatform } from './unsupported-platform.ts';

/** Limits in bytes of the Nitro Security Module (AWS Nitro Enclaves NSM API, attestation process). */
const LIMITS = { userData: 512, nonce: 512, publicKey: 1024 } as const;

/** Fields the caller wants in the document; empty ones are left out. */
export interface NsmArguments {
  readonly userData: Uint8Array;
  readonly nonce: Uint8Array;
  readonly publicKey: Uint8Array;
}

/**
 * The COSE_Sign1 document of the Nitro Security Module (spec/api.md section 1.2).
 * @throws ServiceError UNSUPPORTED_PLATFORM outside a Nitro Enclave, INVALID_ARGUMENT naming the field and its limit
 */
export async function getNsmDocument(
  evidence: EvidenceSource,
  given: NsmArguments,
  options?: EvidenceOptions,
): Promise<Uint8Array> {
  if (evidence.nsmDocument === null)
    throw unsupportedPlatform(
      evidence.variant,
      'A Nitro attestation document',
      hasTdx(evidence) ? 'GetQuote or Attest' : 'Attest',
    );
  const request: NsmRequest = {
    userData: field('user_data', given.userData, LIMITS.userData),
    nonce: field('nonce', given.nonce, LIMITS.nonce),
    publicKey: field('public_key', given.publicKey, LIMITS.publicKey),
  };
  return evidence.nsmDocument(request, options);
}

function field(name: string, bytes: Uint8Array, limit: number): Uint8Array | null {
  if (bytes.length > limit) throw invalidArgument(`${name} is ${bytes.length} bytes, at most ${limit}`);
  return bytes.length === 0 ? null : bytes;
}
