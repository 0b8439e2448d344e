import { BoundedMap } from '../lib/async/bounded-map.ts';
import { equalBytes, latin1 } from '../lib/encoding/bytes.ts';
import { type Certificate, parseCertificate } from '../lib/x509/certificate.ts';
import { parseCrl, type RevocationList } from '../lib/x509/crl.ts';

/** Length of the lookup key. */
const KEY_LENGTH = 48;
/** Each takes about 4 KiB with its key. AWS issues none above 1 KiB, Intel none above 2 KiB. */
export const REMEMBERED_CERTIFICATES = { capacity: 256, maxLength: 4096 };
/** A parsed list takes about three times its length. */
export const REMEMBERED_LISTS = { capacity: 32, maxLength: 128 * 1024 };

/** Parsed objects by their exact bytes. */
class Parsed<T extends { readonly raw: Uint8Array }> {
  readonly #known: BoundedMap<T>;
  readonly #maxLength: number;
  readonly #parse: (der: Uint8Array) => T;

  constructor(parse: (der: Uint8Array) => T, { capacity, maxLength }: typeof REMEMBERED_LISTS) {
    this.#known = new BoundedMap({ capacity, maxKeyLength: KEY_LENGTH });
    this.#maxLength = maxLength;
    this.#parse = parse;
  }

  find(der: Uint8Array): T | null {
    const found = this.#known.get(keyOf(der));
    return found !== undefined && equalBytes(found.raw, der) ? found : null;
  }

  /** Parses a copy: the caller may change its bytes later, and they may be a small part of a large document. */
  parse(der: Uint8Array): T {
    return this.find(der) ?? this.#parse(new Uint8Array(der));
  }

  remember(parsed: T): void {
    if (parsed.raw.length <= this.#maxLength) this.#known.set(keyOf(parsed.raw), parsed);
  }
}

/** The end of the signature. A hit counts only when all bytes are equal. */
function keyOf(der: Uint8Array): string {
  return latin1(der.subarray(-KEY_LENGTH));
}

const anchors = new Parsed(parseCertificate, { ...REMEMBERED_CERTIFICATES, capacity: 16 });

/**
 * Trust anchors are configuration, so the whole process parses each one, and imports its key, only once.
 * @throws VerificationError as `parseCertificate`
 */
export function parseAnchor(der: Uint8Array): Certificate {
  const anchor = anchors.parse(der);
  anchors.remember(anchor);
  return anchor;
}

/**
 * Returns the same object for the same bytes of a certificate or list, so that its key is imported and its signature is
 * checked only once. Validity in time, revocation and the place in a path are not remembered: every path is checked anew.
 * Callers let it remember only what leads to a trust anchor, so nobody without an issuer's key can fill the memory.
 */
export class CertificateMemory {
  readonly #certificates = new Parsed(parseCertificate, REMEMBERED_CERTIFICATES);
  readonly #lists = new Parsed(parseCrl, REMEMBERED_LISTS);

  /** @throws VerificationError as `parseCertificate` */
  parse(der: Uint8Array): Certificate {
    return anchors.find(der) ?? this.#certificates.parse(der);
  }

  /** @throws VerificationError as `parseCrl` */
  parseList(der: Uint8Array): RevocationList {
    return this.#lists.parse(der);
  }

  remember(certificate: Certificate): void {
    this.#certificates.remember(certificate);
  }

  rememberList(list: RevocationList): void {
    this.#lists.remember(list);
  }
}
