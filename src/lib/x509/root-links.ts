import { verifyP256 } from '../crypto/p256.ts';
import { parseCertificate } from './certificate.ts';
import type { CertificateAuthority } from './certificate-authority.ts';
import { NO_DSTACK_EXTENSIONS, readSpecialUsage, SPECIAL_USAGE } from './dstack-extensions.ts';
import { issueCertificate } from './issue.ts';
import { certificatePem, parsePemChain } from './pem.ts';
import { ROOT_CA_NAME } from './profiles.ts';
import type { Validity } from './validity.ts';
import { sha256 } from '../crypto/sha256.ts';
import { hex } from '../encoding/hex.ts';

/** Rotations that a pin outlasts. */
export const MAX_ROOT_LINKS = 8;

/**
 * Link certificates ("new with old", RFC 4210 section 4.4): each root's key signed by the root before it, newest first,
 * PEM. With them a client that trusts a retired root can authenticate the KMS. A client that trusts a later root never
 * comes to trust an earlier one.
 * @param roots from epoch 0 to the current one
 */
export function issueRootLinks(roots: readonly CertificateAuthority[], validity: Validity): readonly string[] {
  const linked = roots.toReversed().slice(0, MAX_ROOT_LINKS + 1);
  const dstack = { ...NO_DSTACK_EXTENSIONS, specialUsage: SPECIAL_USAGE.rootLink };
  const link = { subject: ROOT_CA_NAME, validity, caPathLength: 1, dstack };
  return linked.flatMap(({ key: { spki } }, at) => {
    const before = linked[at + 1];
    return before === undefined ? [] : [certificatePem(issueCertificate({ ...link, spki }, before))];
  });
}

/**
 * The newest root that `links` lead to from `pin`, or `pin` itself; both SubjectPublicKeyInfo.
 * @throws VerificationError, KeyMaterialError for a malformed certificate or key
 */
export function followRootLinks(pin: Uint8Array, links: readonly string[]): Uint8Array {
  return links.reduceRight((trusted, pem) => {
    const link = parseCertificate(parsePemChain(pem, 1)[0]);
    // A root also signs the CAs of applications, which are not its successors.
    const isNext = readSpecialUsage(link) === SPECIAL_USAGE.rootLink && verifyP256(trusted, link.tbs, link.signature);
    return isNext ? link.spki : trusted;
  }, pin);
}

/** Begins the ALPN name by which a client asks a KMS for one of its roots (spec/rotation.md section 3). It is never selected. */
export const ROOT_PROTOCOL = 'dstack-root/';

/** @param root SubjectPublicKeyInfo of a root CA */
export function rootProtocol(root: Uint8Array | 'current'): string {
  return ROOT_PROTOCOL + (root === 'current' ? root : hex(sha256(root).subarray(0, 16)));
}
