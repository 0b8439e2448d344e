import { readFileSync } from 'node:fs';
import type { P256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import type { Certificate } from '../../../src/lib/x509/certificate.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import type { Validity } from '../../../src/lib/x509/validity.ts';

/** Text of a file in the key directory of an existing KMS. */
export const directoryText = (name: string): string =>
  readFileSync(new URL(`../../vectors/kms/dir/${name}`, import.meta.url), 'latin1');
export const directoryKey = (name: string): P256Key => p256KeyFromPem(directoryText(name));
export const certificateOf = (pem: string): Certificate =>
  parseCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array(0));
export const directoryCertificate = (name: string): Certificate => certificateOf(directoryText(name));
export const validityOf = ({ notBefore, notAfter }: Certificate): Validity => ({ notBefore, notAfter });
