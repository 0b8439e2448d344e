import { VerificationError } from '../../lib/errors/verification-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { type CertificateFile, readCertificateFile } from '../../lib/x509/certificate-file.ts';

export const NO_AMD_FILES: CertificateFile = { certificates: [], lists: [] };

/**
 * Reads a VCEK or VLEK, a chain or a revocation list. Being given makes none of them trusted.
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function readAmdFile(file: Uint8Array, name: string): CertificateFile {
  try {
    return readCertificateFile(file);
  } catch (cause) {
    if (!(cause instanceof VerificationError)) throw cause;
    throw new VerifyInputError('INPUT_UNREADABLE', `${name} is not a certificate, chain or revocation list`, { cause });
  }
}

/**
 * @param roots files of trust anchors, of which only an intermediate beside the root is taken
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function readAmdFiles(files: readonly Uint8Array[], roots: readonly Uint8Array[]): CertificateFile {
  const read = [
    ...files.map((file, i) => readAmdFile(file, `AMD certificate ${i + 1}`)),
    ...roots.map((file, i) => readAmdFile(file, `root ${i + 1}`)).filter(({ certificates }) => certificates.length > 1),
  ];
  return { certificates: read.flatMap(({ certificates }) => certificates), lists: read.flatMap(({ lists }) => lists) };
}
