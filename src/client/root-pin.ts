import { createPublicKey } from 'node:crypto';
import { readHex } from '../lib/encoding/hex.ts';
import { FormatError } from '../lib/errors/format-error.ts';
import { checkRootPin } from './kms-server-trust.ts';

/** The SubjectPublicKeyInfo of a KMS root CA, from its certificate (PEM) or from `ca_pubkey`. @throws FormatError */
export function readRootPin(text: string): Uint8Array {
  try {
    const spki = text.includes('-----BEGIN') ? checkRootPin(text, null) : readHex(text);
    return createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' }).export({
      format: 'der',
      type: 'spki',
    });
  } catch {
    throw new FormatError('is neither one CA certificate in PEM nor a ca_pubkey in hex');
  }
}
