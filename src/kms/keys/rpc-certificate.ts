import { encodeAttestation } from '../../attestation/wire/decode.ts';
import { stripForCertificate } from '../../attestation/wire/strip.ts';
import type { P256Key } from '../../lib/crypto/p256.ts';
import { certificateReportData } from '../../lib/crypto/report-data.ts';
import { DstackError, orNull } from '../../lib/errors/base.ts';
import { parseCertificate } from '../../lib/x509/certificate.ts';
import { readEvidence } from '../../lib/x509/dstack-extensions.ts';
import type { CertificateIssuer } from '../../lib/x509/issue.ts';
import { certificatePem, parsePemChain } from '../../lib/x509/pem.ts';
import { issueKmsRpc, type KmsRpcCertificate } from '../../lib/x509/profiles.ts';
import { caName, type ListedRoot } from '../../lib/x509/root-list.ts';
import { defaultValidity } from '../../lib/x509/validity.ts';
import type { PublicRoots } from './keyring.ts';
import type { OwnEvidence } from '../self/own-evidence.ts';

export interface RpcCertificateRequest extends Pick<KmsRpcCertificate, 'domain' | 'altNames' | 'roots'> {
  readonly key: P256Key;
  readonly rootCa: CertificateIssuer;
  /** null for a certificate without attestation (`attest_rpc_cert = false`). */
  readonly evidence: OwnEvidence | null;
  /** Unix seconds. */
  readonly now: number;
}

/**
 * PEM of the KMS's TLS certificate with fresh evidence for its key (notes/kms.md section 5).
 * @throws EvidenceSourceError
 */
export async function makeRpcCertificate({
  domain,
  altNames = [],
  key,
  rootCa,
  roots,
  evidence,
  now,
}: RpcCertificateRequest): Promise<string> {
  const attestation =
    evidence === null
      ? null
      : encodeAttestation(stripForCertificate(await evidence.attest(certificateReportData(key.spki))));
  return certificatePem(
    issueKmsRpc({ domain, altNames, spki: key.spki, attestation, roots, validity: defaultValidity(now) }, rootCa),
  );
}

/** @param firstSafe the epoch before which all roots have leaked */
export function listedRoots(roots: readonly PublicRoots[], firstSafe = 0): readonly ListedRoot[] {
  return roots.map(({ rootCaKey, k256 }, epoch) => ({
    ca: caName(rootCaKey.spki),
    signer: k256.publicKey,
    isLeaked: epoch < firstSafe,
  }));
}

/** The versioned attestation in a TLS certificate (PEM); null where it has none that can be read. */
export function attestationIn(pem: string): Uint8Array | null {
  return orNull(DstackError, () => {
    const evidence = readEvidence(parseCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array()));
    return evidence?.kind === 'versioned' ? evidence.attestation : null;
  });
}
