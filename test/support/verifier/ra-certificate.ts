import { randomBytes } from 'node:crypto';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.js';
import { encodeAttestation } from '../../../src/attestation/wire/decode.js';
import { stripForCertificate } from '../../../src/attestation/wire/strip.js';
import { randomP256Key } from '../../../src/lib/crypto/p256.js';
import { certificateReportData } from '../../../src/lib/crypto/report-data.js';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.js';
import { certificatePem } from '../../../src/lib/x509/pem.js';
import { issueRaClient, issueTempCa } from '../../../src/lib/x509/profiles.js';
import { defaultValidity } from '../../../src/lib/x509/validity.js';
import { NOW } from '../development-kms.js';

/** A certificate with evidence of `machine` for its key. */
export async function raCertificate(machine: EvidenceSource): Promise<{ der: Uint8Array; spki: Uint8Array }> {
  const key = randomP256Key(randomBytes);
  const validity = defaultValidity(NOW);
  const attestation = encodeAttestation(stripForCertificate(await machine.attest(certificateReportData(key.spki))));
  const ca = loadCertificateAuthority(certificatePem(issueTempCa(key, validity)), key);
  return { der: issueRaClient({ spki: key.spki, attestation, validity }, ca), spki: key.spki };
}
