import { BoundedMap } from '../lib/async/bounded-map.js';
import { equalBytes } from '../lib/encoding/bytes.js';
import { type Certificate, parseCertificate } from '../lib/x509/certificate.js';
import type { SignatureMemory } from '../lib/x509/path.js';
import { isSameKey, type VerifyingKey } from '../lib/x509/verifying-key.js';

/** Length of the lookup key. */
const KEY_LENGTH = 48;
/** Number of certificates to remember; each takes about 4 KiB with its key. */
const REMEMBERED = { capacity: 256, maxKeyLength: KEY_LENGTH };
/** Largest certificate to remember. AWS issues none above 1 KiB, Intel none above 2 KiB. */
const MAX_LENGTH = 4096;

/** Trust anchors are configuration, so the whole process parses each one, and its key, only once. */
const anchors = new BoundedMap<Certificate>({ ...REMEMBERED, capacity: 16 });

/**
 * Certificates by their exact bytes, each with the key that signed it. A valid signature stays valid for ever, so it is
 * checked once. Validity in time, revocation and the place in a path are not remembered: every path is checked anew.
 * Only certificates with a valid signature are kept, so nobody without an issuer's key can fill the memory.
 */
export class CertificateMemory implements SignatureMemory {
  readonly #known = new BoundedMap<Certificate>(REMEMBERED);
  readonly #signedBy = new WeakMap<Certificate, VerifyingKey>();

  /**
   * Like `parseCertificate`, but returns the earlier result for the same bytes, with its public key already imported.
   * @throws VerificationError as `parseCertificate`
   */
  parse(der: Uint8Array): Certificate {
    return find(this.#known, der) ?? find(anchors, der) ?? parseCertificate(alone(der));
  }

  /** The same for a trust anchor, which is remembered without a check because it is configuration. */
  anchor(der: Uint8Array): Certificate {
    const known = find(anchors, der);
    if (known !== null) return known;
    const anchor = parseCertificate(new Uint8Array(der));
    anchors.set(keyOf(der), anchor);
    return anchor;
  }

  isSignedBy(certificate: Certificate, issuerKey: VerifyingKey): boolean {
    const known = this.#signedBy.get(certificate);
    return known !== undefined && isSameKey(known, issuerKey);
  }

  remember(certificate: Certificate, issuerKey: VerifyingKey): void {
    this.#signedBy.set(certificate, issuerKey);
    if (certificate.raw.length <= MAX_LENGTH) this.#known.set(keyOf(certificate.raw), certificate);
  }
}

/** Copies the bytes if they are part of a larger document, which would otherwise stay in memory with them. */
function alone(der: Uint8Array): Uint8Array {
  return der.length === der.buffer.byteLength ? der : new Uint8Array(der);
}

/** Lookup key: the end of the signature. A hit counts only when all bytes are equal. */
function keyOf(der: Uint8Array): string {
  const length = Math.min(der.length, KEY_LENGTH);
  return Buffer.from(der.buffer, der.byteOffset + der.length - length, length).toString('latin1');
}

function find(certificates: BoundedMap<Certificate>, der: Uint8Array): Certificate | null {
  const found = certificates.get(keyOf(der));
  return found !== undefined && equalBytes(found.raw, der) ? found : null;
}
