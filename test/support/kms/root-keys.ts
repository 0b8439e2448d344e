import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import type { RootKeys } from '../../../src/kms/keys/root-keys.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRootCa } from '../../../src/lib/x509/profiles.ts';

// spec/key-release.md section 8.
const P256 = 'f57527cea4ab7ffb49af99b158cdc0e3ec06398f528349ea236b7d2afe19cec1';
const K256 = '1a2b3c4d5e6f7a8b9c0d1e2f3a4b5c6d7e8f9a0b1c2d3e4f5a6b7c8d9e0f1a2b';

const rootCaKey = new P256Key(Buffer.from(P256, 'hex'));
const k256 = new K256Key(Buffer.from(K256, 'hex'));
const ca = loadCertificateAuthority(certificatePem(issueRootCa(rootCaKey, { notBefore: 0, notAfter: 1 })), rootCaKey);

/** The root keys of the published vectors. */
export const keys: RootKeys = { rootCaKey, k256, tmpCaKey: rootCaKey, rpcKey: rootCaKey, rootCa: ca, tmpCa: ca };
