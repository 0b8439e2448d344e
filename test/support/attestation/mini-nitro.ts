import { generateKeyPairSync, sign, type KeyObject } from 'node:crypto';
import { encode } from 'cborg';
import { certificate, extension, type TestCertificate } from '../mini-ca.ts';

/** Timestamp of every document made here, unix milliseconds. */
export const MADE_AT_MS = 1_700_000_000_123;

export interface CertificateOptions {
  readonly ca?: boolean;
  readonly curve?: 'P-384' | 'P-256';
  readonly notAfter?: number;
  readonly usages?: readonly string[];
}

/** A certificate, self-signed unless `issuer` is given, valid for a day around MADE_AT_MS. */
export function certify(
  subject: string,
  issuer: TestCertificate | null,
  { ca = false, curve = 'P-384', notAfter = MADE_AT_MS / 1000 + 86_400, usages = [] }: CertificateOptions = {},
): TestCertificate {
  return certificate({
    subject,
    key: generateKeyPairSync('ec', { namedCurve: curve }).privateKey,
    ...(issuer === null ? {} : { issuer }),
    notBefore: MADE_AT_MS / 1000 - 86_400,
    notAfter,
    extensions: [...(ca ? [extension.ca()] : []), ...(usages.length > 0 ? [extension.eku(...usages)] : [])],
  });
}

export const root = certify('test root', null, { ca: true });
export const intermediate = certify('test intermediate', root, { ca: true });
export const leaf = certify('test leaf', intermediate);

export type Payload = Record<string, unknown>;

/** The fields of a valid document. */
export function payload(changes: Payload = {}): Payload {
  return {
    module_id: 'i-0123456789abcdef0-enc0123',
    digest: 'SHA384',
    timestamp: MADE_AT_MS,
    pcrs: new Map(Array.from({ length: 32 }, (_, i) => [i, new Uint8Array(48).fill(i + 1)])),
    certificate: leaf.der,
    cabundle: [root.der, intermediate.der],
    public_key: null,
    user_data: new Uint8Array(64).fill(0xaa),
    nonce: null,
    ...changes,
  };
}

export interface Envelope {
  /** Protected header, encoded. */
  readonly header?: Uint8Array;
  readonly key?: KeyObject;
  readonly unprotected?: unknown;
}

export const ES384_HEADER = Uint8Array.from([0xa1, 0x01, 0x38, 0x22]);

/** COSE_Sign1 over an encoded payload. */
export function seal(
  encoded: Uint8Array,
  { header = ES384_HEADER, key = leaf.key, unprotected = new Map() }: Envelope = {},
): Uint8Array {
  const covered = encode(['Signature1', header, new Uint8Array(), encoded]);
  const hash = key.asymmetricKeyDetails?.namedCurve === 'secp384r1' ? 'sha384' : 'sha256';
  const signature = Uint8Array.from(sign(hash, covered, { key, dsaEncoding: 'ieee-p1363' }));
  return encode([header, unprotected, encoded, signature]);
}

export const document = (changes: Payload = {}, envelope: Envelope = {}): Uint8Array =>
  seal(encode(payload(changes)), envelope);
