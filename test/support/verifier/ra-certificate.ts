import { randomBytes } from 'node:crypto';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { stripForCertificate } from '../../../src/attestation/wire/strip.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRaClient, issueTempCa } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { NOW } from '../development-kms.ts';

/** A certificate with evidence of `machine` for its key. */
export async function raCertificate(machine: EvidenceSource): Promise<{ der: Uint8Array; spki: Uint8Array }> {
  const key = randomP256Key(randomBytes);
  const validity = defaultValidity(NOW);
  const attestation = encodeAttestation(stripForCertificate(await machine.attest(certificateReportData(key.spki))));
  const ca = loadCertificateAuthority(certificatePem(issueTempCa(key, validity)), key);
  return { der: issueRaClient({ spki: key.spki, attestation, validity }, ca), spki: key.spki };
}
