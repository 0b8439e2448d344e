import { unlessRefused } from '../lib/errors/verification-error.ts';
import { parseCertificate } from '../lib/x509/certificate.ts';
import { parseCrl } from '../lib/x509/crl.ts';
import { parseOcspResponse } from '../lib/x509/ocsp.ts';
import type { CertificateSourceKind } from './certificate-fetcher.ts';
import type { RecordedAnswer } from './recording.ts';

const DCAP = /\/(?:sgx|tdx)\/certification\/v4\//;
/** notes/gpu-evidence.md section 4.2. */
const REFERENCE_MEASUREMENTS = /\/v1\/rim\/[\w.]+$/;
/** AMD 57230, chapter 4. */
const AMD_CHAIN = /\/(?:vcek|vlek)\/v1\/[A-Za-z]+\/cert_chain$/;
const AMD_CRL = /\/(?:vcek|vlek)\/v1\/[A-Za-z]+\/crl$/;
const AMD_VCEK = /\/vcek\/v1\/[A-Za-z]+\/[0-9a-f]+\?/i;

/**
 * The kind of a recorded answer, judged by its URL and body: from AMD's service, from a DCAP collateral service
 * (`dcap`), about GPUs (`gpu`), or a certificate or revocation list named in a certificate; null for anything else. Nothing is verified.
 */
export function recordedKindOf({ target, body }: RecordedAnswer): CertificateSourceKind | 'dcap' | 'gpu' | null {
  if (DCAP.test(target)) return 'dcap';
  if (REFERENCE_MEASUREMENTS.test(target)) return 'gpu';
  if (AMD_CHAIN.test(target)) return 'amd-chain';
  if (AMD_CRL.test(target)) return 'amd-crl';
  if (AMD_VCEK.test(target)) return 'amd-vcek';
  const isReadBy = (parse: (der: Uint8Array) => object): boolean => unlessRefused(() => parse(body)) !== null;
  if (isReadBy(parseCrl)) return 'crl';
  if (isReadBy(parseCertificate)) return 'certificate';
  return isReadBy(parseOcspResponse) ? 'gpu' : null;
}
