import { KeyMaterialError } from '../crypto/key-error.ts';
import { verifyP256 } from '../crypto/p256.ts';
import { algorithmOid, children, DerError, expectTag, readDer, TAG } from '../encoding/der.ts';
import { invalidArgument, type ServiceError } from '../errors/service-error.ts';
import { type Csr, CSR_CONFIRM } from './csr.ts';

const EC_PUBLIC_KEY = '1.2.840.10045.2.1';

/**
 * Checks that the holder of the key in `request` signed exactly this request: `signature` (ECDSA-P256-SHA256, DER) over
 * `bytes`, its encoding. Also checks the confirming text (notes/kms.md section 6).
 * @throws ServiceError INVALID_ARGUMENT "Failed to verify csr signature: …"
 */
export function verifyCsr(bytes: Uint8Array, request: Csr, signature: Uint8Array): void {
  if (keyType(request.spki) !== EC_PUBLIC_KEY) throw refused('Unsupported algorithm');
  if (!isSignedBy(request.spki, bytes, signature)) throw refused('Invalid signature');
  if (request.confirm !== CSR_CONFIRM) throw refused('Invalid confirm word');
}

function keyType(spki: Uint8Array): string {
  try {
    const [algorithm, key] = children(readDer(spki, TAG.sequence), 2);
    expectTag(key, TAG.bitString);
    return algorithmOid(algorithm);
  } catch (cause) {
    if (cause instanceof DerError) throw refused('Failed to parse pubkey', cause);
    throw cause;
  }
}

function isSignedBy(spki: Uint8Array, bytes: Uint8Array, signature: Uint8Array): boolean {
  try {
    return verifyP256(spki, bytes, signature);
  } catch (cause) {
    if (cause instanceof KeyMaterialError) throw refused('Failed to parse pubkey', cause);
    throw cause;
  }
}

function refused(reason: string, cause?: unknown): ServiceError {
  return invalidArgument(`Failed to verify csr signature: ${reason}`, { cause });
}
