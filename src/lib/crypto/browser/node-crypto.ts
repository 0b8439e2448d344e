// Stands in for `node:crypto` where the verifier runs in a browser: exactly the calls that `src/attestation` makes, with
// the same verdicts. Bundles for browsers replace the module by this file; the services never load it.
import { Buffer } from 'node:buffer';
import { p256, p384 } from '@noble/curves/nist.js';
import { sha256, sha384, sha512 } from '@noble/hashes/sha2.js';
import { sha3_256, sha3_384, sha3_512 } from '@noble/hashes/sha3.js';
import { children, DerError, type DerNode, expectTag, readDer, TAG } from '../../encoding/der.ts';
import { orNull } from '../../errors/base.ts';
import { bitLength, type RsaHash, type RsaKey, toBigInt, verifyPkcs1, verifyPss } from './rsa.ts';

const HASHES = {
  sha256,
  sha384,
  sha512,
  'sha3-256': sha3_256,
  'sha3-384': sha3_384,
  'sha3-512': sha3_512,
} as const;
export type HashName = keyof typeof HASHES;

export const constants = { RSA_PKCS1_PSS_PADDING: 6 } as const;

export interface Hash {
  update(part: Uint8Array | string): Hash;
  digest(): Buffer;
  digest(encoding: 'hex'): string;
}

export function createHash(name: HashName): Hash {
  const state = HASHES[name].create();
  function digest(): Buffer;
  function digest(encoding: 'hex'): string;
  function digest(encoding?: 'hex'): Buffer | string {
    const bytes = Buffer.from(state.digest());
    return encoding === undefined ? bytes : bytes.toString(encoding);
  }
  const self: Hash = {
    update(part) {
      state.update(typeof part === 'string' ? Buffer.from(part, 'utf8') : part);
      return self;
    },
    digest,
  };
  return self;
}

function hashOnce(name: HashName, data: Uint8Array, encoding: 'buffer' | 'binary'): Buffer | string {
  const digest = createHash(name).update(data).digest();
  return encoding === 'buffer' ? digest : digest.toString(encoding);
}

export { hashOnce as hash };

interface SignatureForm {
  readonly dsaEncoding?: 'der' | 'ieee-p1363';
  readonly padding?: number;
  readonly saltLength?: number;
}

/** The part of Node's KeyObject that verification uses. */
export abstract class KeyObject {
  abstract readonly asymmetricKeyType: 'ec' | 'rsa';
  abstract readonly asymmetricKeyDetails: object;
  /** Identifies the key; hex. */
  abstract readonly identity: string;
  abstract verify(hash: HashName, message: Uint8Array, form: SignatureForm, signature: Uint8Array): boolean;

  equals(other: KeyObject): boolean {
    return this.identity === other.identity;
  }
}

const CURVES = {
  prime256v1: { curve: p256, size: 32 },
  secp384r1: { curve: p384, size: 48 },
} as const;

class EcKey extends KeyObject {
  readonly asymmetricKeyType = 'ec';
  readonly asymmetricKeyDetails: { readonly namedCurve: keyof typeof CURVES };
  readonly identity: string;
  readonly #point: Uint8Array;

  /** @throws when the point is not on the curve */
  constructor(namedCurve: keyof typeof CURVES, coordinates: Uint8Array) {
    super();
    this.asymmetricKeyDetails = { namedCurve };
    this.#point = Uint8Array.of(4, ...coordinates);
    CURVES[namedCurve].curve.Point.fromBytes(this.#point).assertValidity();
    this.identity = toBigInt(this.#point).toString(16);
  }

  verify(hash: HashName, message: Uint8Array, { dsaEncoding }: SignatureForm, signature: Uint8Array): boolean {
    const { curve, size } = CURVES[this.asymmetricKeyDetails.namedCurve];
    const raw = dsaEncoding === 'ieee-p1363' ? signature : rawSignature(signature, size);
    if (raw?.length !== 2 * size) return false;
    return curve.verify(Uint8Array.from(raw), HASHES[hash](message), this.#point, { prehash: false, lowS: false });
  }
}

/** r‖s of an ECDSA-Sig-Value in DER (RFC 3279 section 2.2.3); null for any other encoding. */
function rawSignature(der: Uint8Array, size: number): Uint8Array | null {
  return orNull(DerError, () => {
    const [r, s, ...rest] = children(readDer(der, TAG.sequence), 3);
    return rest.length > 0 ? null : Uint8Array.of(...scalar(r, size), ...scalar(s, size));
  });
}

function scalar(node: DerNode | undefined, size: number): Uint8Array {
  const { value } = expectTag(node, TAG.integer);
  const [first = 0x80, second = 0] = value;
  if (
    first >= 0x80 ||
    (first === 0 && second < 0x80) ||
    value.length > size + 1 ||
    (value.length > size && first !== 0)
  )
    throw new DerError('not a scalar in its shortest form');
  const padded = new Uint8Array(size);
  const digits = first === 0 ? value.subarray(1) : value;
  padded.set(digits, size - digits.length);
  return padded;
}

/** DigestInfo up to the digest, which has as many octets as its last one says (RFC 8017 section 9.2, note 1). */
const DIGEST_INFO: Partial<Record<HashName, string>> = {
  sha256: '3031300d060960864801650304020105000420',
  sha384: '3041300d060960864801650304020205000430',
};

class RsaPublicKey extends KeyObject {
  readonly asymmetricKeyType = 'rsa';
  readonly asymmetricKeyDetails: { readonly modulusLength: number; readonly publicExponent: bigint };
  readonly identity: string;
  readonly #key: RsaKey;

  constructor(key: RsaKey) {
    super();
    this.asymmetricKeyDetails = { modulusLength: bitLength(key.n), publicExponent: key.e };
    this.identity = `${key.n.toString(16)}:${key.e.toString(16)}`;
    this.#key = key;
  }

  verify(name: HashName, message: Uint8Array, form: SignatureForm, signature: Uint8Array): boolean {
    const digestInfo = DIGEST_INFO[name];
    if (digestInfo === undefined) throw new TypeError(`no RSA signatures with ${name}`);
    const hash: RsaHash = { digestInfo: Buffer.from(digestInfo, 'hex'), digest: HASHES[name] };
    if (form.padding === undefined) return verifyPkcs1(this.#key, hash, message, signature);
    if (form.padding !== constants.RSA_PKCS1_PSS_PADDING || form.saltLength === undefined)
      throw new TypeError('unknown RSA padding');
    return verifyPss(this.#key, hash, message, signature, form.saltLength);
  }
}

type KeyInput =
  | { readonly format: 'jwk'; readonly key: Readonly<Record<string, string>> }
  | { readonly format: 'der'; readonly type: 'spki'; readonly key: Uint8Array };

/** A JWK on P-256 or of RSA, or a SubjectPublicKeyInfo that ends with an uncompressed point on P-384. */
export function createPublicKey(input: KeyInput): KeyObject {
  if (input.format === 'der') return new EcKey('secp384r1', input.key.subarray(-2 * CURVES.secp384r1.size));
  const number = (name: string): Buffer =>
    Buffer.from((input.key[name] ?? '').replaceAll('-', '+').replaceAll('_', '/'), 'base64');
  return input.key['kty'] === 'RSA'
    ? new RsaPublicKey({ n: toBigInt(number('n')), e: toBigInt(number('e')) })
    : new EcKey('prime256v1', Buffer.concat([number('x'), number('y')]));
}

/** @param key the key, or an object with it and the form of the signature */
export function verify(
  hash: HashName,
  message: Uint8Array,
  key: KeyObject | (SignatureForm & { readonly key: KeyObject }),
  signature: Uint8Array,
): boolean {
  return key instanceof KeyObject
    ? key.verify(hash, message, {}, signature)
    : key.key.verify(hash, message, key, signature);
}
