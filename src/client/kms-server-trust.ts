import { appraise } from '../attestation/appraisal/appraise.ts';
import type { AppraisalPolicy } from '../attestation/appraisal/policy.ts';
import type { AttestationVerifier } from '../attestation/evidence/attestation-verifier.ts';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { evidenceInCertificate } from '../attestation/ra-tls/sent-evidence.ts';
import { hex } from '../lib/encoding/hex.ts';
import { AppraisalError } from '../lib/errors/appraisal-error.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';
import { type Certificate, parseCertificate } from '../lib/x509/certificate.ts';
import { readRootList, readSpecialUsage, SPECIAL_USAGE } from '../lib/x509/dstack-extensions.ts';
import { certificatePem, parsePemChain } from '../lib/x509/pem.ts';
import type { ResponseOf } from './messages.ts';
import { importSpki } from '../lib/x509/public-key.ts';
import { followRootLinks, MAX_ROOT_LINKS } from '../lib/x509/root-links.ts';
import type { ListedRoot } from '../lib/x509/root-list.ts';
import { isSignedBy } from '../lib/x509/signature.ts';

export interface KmsServerPolicy {
  readonly verifier: AttestationVerifier;
  /** Requirements for the evidence of the KMS; strict unless an operator relaxed them. */
  readonly appraisal: AppraisalPolicy;
  /** Accept a certificate without attestation. An attestation that is present must verify either way. */
  readonly insecureAllowUnattestedKms: boolean;
}

/**
 * Checks that a certificate has the usage of a KMS. The root signs that usage only for machines that were given the
 * root key.
 * @returns the roots that it lists, or null
 * @throws KmsClientError KMS_NOT_TRUSTED, VerificationError for a malformed certificate
 */
export function checkKmsUsage(der: Uint8Array): readonly ListedRoot[] | null {
  const certificate = parseCertificate(der);
  const usage = readSpecialUsage(certificate);
  if (usage !== SPECIAL_USAGE.kmsRpc)
    throw notTrusted(usage === null ? 'missing server cert usage' : `Invalid server cert usage: ${usage}`);
  return readRootList(certificate);
}

/**
 * Checks that a certificate belongs to an attested KMS. The caller has verified chain and host name; this adds what is
 * particular to dstack: the usage `kms:rpc`, and evidence bound to the key of the connection (notes/kms.md section 10).
 * @param der the certificate of the connection
 * @returns its verified evidence; null when there is none and none is needed
 * @throws KmsClientError KMS_NOT_TRUSTED; CollateralError when the evidence could not be judged
 */
export async function checkKmsServer(der: Uint8Array, policy: KmsServerPolicy): Promise<VerifiedAttestation | null> {
  try {
    checkKmsUsage(der);
    const evidence = evidenceInCertificate(der, null);
    if (evidence === null) {
      if (!policy.insecureAllowUnattestedKms) throw notTrusted('the KMS certificate carries no attestation');
      return null;
    }
    const verified = await policy.verifier.verify(evidence);
    appraise(verified, policy.appraisal);
    return verified;
  } catch (cause) {
    if (cause instanceof VerificationError || cause instanceof AppraisalError)
      throw notTrusted('the attestation of the KMS was refused', cause);
    throw cause;
  }
}

/** As `checkKmsServer`, for a KMS that must be attested. */
export async function checkAttestedKms(
  der: Uint8Array,
  policy: Omit<KmsServerPolicy, 'insecureAllowUnattestedKms'>,
): Promise<VerifiedAttestation> {
  const verified = await checkKmsServer(der, { ...policy, insecureAllowUnattestedKms: false });
  if (verified === null) throw notTrusted('the KMS certificate carries no attestation');
  return verified;
}

/**
 * The SubjectPublicKeyInfo (DER) of a root CA in PEM, which must equal `pin` unless that is null.
 * @throws KmsClientError KMS_NOT_TRUSTED, KMS_ANSWER_INVALID for a root that is no certificate
 */
export function checkRootPin(rootPem: string, pin: Uint8Array | null): Uint8Array {
  const { spki } = rootCertificate(rootPem);
  if (pin === null || Buffer.from(spki).equals(pin)) return Uint8Array.from(spki);
  const texts = [spki, pin].map((key) => hex(key));
  throw notTrusted(`Unexpected key provider id: ${texts[0]}, expected: ${texts[1]}`);
}

/**
 * Some guides make the pin from `temp_ca_cert`. The KMS hands that CA's private key to anybody, so it proves nothing.
 * @throws KmsClientError KMS_NOT_TRUSTED when the pin is the key of `tempCaPem`
 */
export function refuseTemporaryCa(pin: Uint8Array | null, tempCaPem: string): void {
  if (pin === null || !Buffer.from(rootCertificate(tempCaPem).spki).equals(pin)) return;
  throw notTrusted(
    'Unexpected key provider id: the pin is the temporary CA of this KMS (temp_ca_cert), whose private key is public. ' +
      'Pin its root CA (ca_cert)',
  );
}

/**
 * The root that a pinned one was rotated to, by the links in a response to GetTempCaCert; without any, the pin.
 * @throws KmsClientError KMS_ANSWER_INVALID
 */
export function successorOfPin(pin: Uint8Array | null, response: ResponseOf<'GetTempCaCert'>): Uint8Array | null {
  if (pin === null || !response.has('root_links')) return pin;
  try {
    return followRootLinks(pin, response.strings('root_links', MAX_ROOT_LINKS));
  } catch (cause) {
    throw new KmsClientError('KMS_ANSWER_INVALID', 'the link certificates of the KMS cannot be read', { cause });
  }
}

/**
 * The root CA alone, in PEM. OpenSSL would also trust certificates beside it whose labels our reader passes over, and
 * which no pin was compared with. A pin covers only the key, so that key must have signed the rest.
 * @throws KmsClientError KMS_ANSWER_INVALID for a root that is no certificate, KMS_NOT_TRUSTED
 */
export function onlyRoot(rootPem: string): string {
  const root = rootCertificate(rootPem);
  try {
    if (isSignedBy(root, importSpki(root.spki))) return certificatePem(root.raw);
  } catch (cause) {
    throw new KmsClientError('KMS_ANSWER_INVALID', 'the signature of the root CA of the KMS cannot be read', { cause });
  }
  throw notTrusted('the root CA of the KMS is not signed by its own key');
}

function rootCertificate(pem: string): Certificate {
  try {
    const [der] = parsePemChain(pem, 1);
    return parseCertificate(der ?? new Uint8Array());
  } catch (cause) {
    throw new KmsClientError('KMS_ANSWER_INVALID', 'the root CA of the KMS is not a certificate', { cause });
  }
}

function notTrusted(message: string, cause?: unknown): KmsClientError {
  return new KmsClientError('KMS_NOT_TRUSTED', message, { cause });
}
