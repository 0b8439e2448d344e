import { TAG } from '../encoding/der.ts';
import { decodePem, PemError } from '../encoding/pem.ts';
import { decodeText } from '../encoding/text.ts';
import { readOrThrow } from '../errors/format-error.ts';
import { unlessRefused, VerificationError } from '../errors/verification-error.ts';
import { type Certificate, parseCertificate } from './certificate.ts';
import { parseCrl, type RevocationList } from './crl.ts';

/** Parsed, not verified. */
export interface CertificateFile {
  readonly certificates: readonly Certificate[];
  readonly lists: readonly RevocationList[];
}

const MAX_BYTES = 1024 * 1024;
const MAX_BLOCKS = 16;
const BLOCK = /-----BEGIN (CERTIFICATE|X509 CRL)-----[^-]*-----END \1-----/g;

/**
 * Reads a file that a user names: one certificate or revocation list in DER, or several in PEM with any text between.
 * @throws VerificationError CERTIFICATE_MALFORMED, CRL_MALFORMED
 */
export function readCertificateFile(file: Uint8Array): CertificateFile {
  if (file.length > MAX_BYTES) throw malformed(`it has more than ${MAX_BYTES} bytes`);
  // A length of the long form follows the tag, which no UTF-8 text has after "0".
  if (file[0] === TAG.sequence && (file[1] ?? 0) > 0x80) return readDerFile(file);
  const text = readOrThrow(
    () => decodeText(file),
    (reason) => malformed(`it is no DER, and ${reason}`),
  );
  const blocks = [...text.matchAll(BLOCK)];
  if (blocks.length !== text.split('-----BEGIN').length - 1)
    throw malformed('a PEM block is cut short or of another kind');
  if (blocks.length === 0) throw malformed('it is neither DER nor PEM');
  if (blocks.length > MAX_BLOCKS) throw malformed(`it has more than ${MAX_BLOCKS} PEM blocks`);
  const contents = (label: string): Uint8Array[] =>
    blocks.flatMap(([block, found]) => (found === label ? decodePem(block, label, 1) : []));
  try {
    return {
      certificates: contents('CERTIFICATE').map((der) => parseCertificate(der)),
      lists: contents('X509 CRL').map(parseCrl),
    };
  } catch (error) {
    throw error instanceof PemError ? malformed(error.message) : error;
  }
}

function readDerFile(der: Uint8Array): CertificateFile {
  const list = unlessRefused(() => parseCrl(der));
  return list === null ? { certificates: [parseCertificate(der)], lists: [] } : { certificates: [], lists: [list] };
}

function malformed(reason: string): VerificationError {
  return new VerificationError('CERTIFICATE_MALFORMED', reason);
}
