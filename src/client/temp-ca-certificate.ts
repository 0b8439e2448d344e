import type { Attestation } from '../attestation/evidence/attestation.ts';
import type { EvidenceSource } from '../attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../attestation/wire/decode.ts';
import { stripForCertificate } from '../attestation/wire/strip.ts';
import { randomP256Key } from '../lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../lib/crypto/p256-pem.ts';
import { certificateReportData } from '../lib/crypto/report-data.ts';
import type { ResponseOf } from './messages.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { type CertificateAuthority, issuerOf, loadCertificateAuthority } from '../lib/x509/certificate-authority.ts';
import { certificatePem } from '../lib/x509/pem.ts';
import { issueRaClient, RA_CLIENT_NAME } from '../lib/x509/profiles.ts';
import { defaultValidity } from '../lib/x509/validity.ts';
import { onlyRoot } from './kms-server-trust.ts';
import type { Prove } from './prove.ts';

/** The CA that signs client certificates, and the root of the same KMS; all PEM. */
export interface TempCa {
  readonly tempCaCert: string;
  /** Public by design. */
  readonly tempCaKey: string;
  /** Root CA. */
  readonly caCert: string;
}

/** Reads the response to GetTempCaCert. @throws KmsClientError KMS_ANSWER_INVALID */
export function readTempCa(response: ResponseOf<'GetTempCaCert'>): TempCa {
  return {
    tempCaCert: response.string('temp_ca_cert'),
    tempCaKey: response.string('temp_ca_key'),
    caCert: onlyRoot(response.string('ca_cert')),
  };
}

/** A certificate with the evidence of this machine, and its key; both PEM. */
export interface ClientCertificate {
  readonly key: string;
  readonly cert: string;
  /** SubjectPublicKeyInfo, DER. */
  readonly spki: Uint8Array;
}

export interface ClientCertificateOptions {
  readonly evidence: Pick<EvidenceSource, 'attest'>;
  /** Missing for a caller that has no keys yet. */
  readonly prove?: Prove | undefined;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly random: (length: number) => Uint8Array;
}

/** Makes a client certificate with fresh evidence, signed by the temporary CA, or by itself without one. */
export async function makeClientCertificate(
  tempCa: TempCa | null,
  { evidence, prove, clock, random }: ClientCertificateOptions,
): Promise<ClientCertificate & { readonly own: Attestation }> {
  const validity = defaultValidity(clock());
  const key = randomP256Key(random);
  const reportData = certificateReportData(key.spki);
  const own = stripForCertificate(await evidence.attest(reportData));
  const proof = await prove?.(reportData, BigInt(validity.notAfter));
  const request = { spki: key.spki, attestation: encodeAttestation(own), validity, proof };
  const issuer = tempCa === null ? issuerOf(RA_CLIENT_NAME, key) : certificateAuthority(tempCa);
  const cert = certificatePem(issueRaClient(request, issuer));
  return { key: p256KeyToPem(key), cert, spki: key.spki, own };
}

function certificateAuthority({ tempCaCert, tempCaKey }: TempCa): CertificateAuthority {
  try {
    return loadCertificateAuthority(tempCaCert, p256KeyFromPem(tempCaKey));
  } catch (cause) {
    throw new KmsClientError('KMS_ANSWER_INVALID', 'the temporary CA of the KMS is not a CA', { cause });
  }
}
