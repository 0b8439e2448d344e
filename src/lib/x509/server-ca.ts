// The server CA is a root's own name and key, signed once more with a path length of 0. A root signs the KMS's TLS
// certificate directly, and an application's only through the application's CA. So under this anchor only the KMS verifies.
import { perObject } from '../async/per-object.ts';
import { verifyP256 } from '../crypto/p256.ts';
import { equalBytes } from '../encoding/bytes.ts';
import { DstackError, orNull } from '../errors/base.ts';
import { parseCertificate } from './certificate.ts';
import type { CertificateAuthority } from './certificate-authority.ts';
import { NO_DSTACK_EXTENSIONS } from './dstack-extensions.ts';
import { issueCertificate } from './issue.ts';
import { pathConstraintsOf } from './path-constraints.ts';
import { certificatePem, parsePemChain } from './pem.ts';
import { APP_CA_NAME, ROOT_CA_NAME } from './profiles.ts';

const certificateIn = (pem: string) => parseCertificate(parsePemChain(pem, 1)[0]);

/** PEM. It is valid as long as the root's certificate. */
export const serverCaOf = perObject((root: CertificateAuthority): string => {
  const { notBefore, notAfter } = certificateIn(root.certificatePem);
  const ca = { subject: ROOT_CA_NAME, spki: root.key.spki, caPathLength: 0, dstack: NO_DSTACK_EXTENSIONS };
  // BoringSSL, and so gRPC for Python, ignores the path length of an anchor but obeys its name constraints.
  return certificatePem(
    issueCertificate({ ...ca, excludedSubject: APP_CA_NAME, validity: { notBefore, notAfter } }, root),
  );
});

/**
 * The server CA in `pem`, written anew so that no other certificate rides along; null for any other text.
 * @param root a trusted certificate of the root's key in PEM, or its SubjectPublicKeyInfo
 */
export function verifiedServerCa(pem: string, root: string | Uint8Array): string | null {
  return orNull(DstackError, () => {
    const [ca, key] = [certificateIn(pem), typeof root === 'string' ? certificateIn(root).spki : root];
    const isGenuine = equalBytes(ca.spki, key) && verifyP256(key, ca.tbs, ca.signature);
    return isGenuine && pathConstraintsOf(ca).pathLength === 0 ? certificatePem(ca.raw) : null;
  });
}
