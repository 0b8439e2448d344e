import { encodeAttestation } from '../attestation/wire/decode.ts';
import { stripForCertificate } from '../attestation/wire/strip.ts';
import { p256KeyFromPem } from '../lib/crypto/p256-pem.ts';
import { loadCertificateAuthority, uncheckedSigner } from '../lib/x509/certificate-authority.ts';
import { certificatePem } from '../lib/x509/pem.ts';
import { issueAppLeaf } from '../lib/x509/profiles.ts';
import { defaultValidity, type Validity } from '../lib/x509/validity.ts';
import type { CertSigner, WantedCertificate } from '../client/cert-signer.ts';
import { ownAppInfo } from './own-app-info.ts';

export interface LocalCertSignerOptions {
  /** PKCS#8 PEM. */
  readonly caKey: string;
  /** PEM. */
  readonly caCert: string;
  /** The application id that certificates name; null for none. */
  readonly appId: () => Promise<Uint8Array | null>;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * Signs with the application CA the instance was provisioned with (notes/guest-agent.md section 6.1).
 * @throws KeyMaterialError, VerificationError or ConfigError when certificate and key do not form a CA
 */
export function createLocalCertSigner({ caKey, caCert, appId, clock }: LocalCertSignerOptions): CertSigner {
  const ca = loadCertificateAuthority(caCert, p256KeyFromPem(caKey), uncheckedSigner);
  return {
    async sign(request) {
      const attestation = request.embedQuote || request.embedAppInfo ? await request.attest() : null;
      const leaf = issueAppLeaf(
        {
          subject: { organization: null, commonName: request.subject },
          spki: request.key.spki,
          subjectAltNames: request.altNames,
          serverAuth: request.serverAuth,
          clientAuth: request.clientAuth,
          appId: await appId(),
          appInfo: request.embedAppInfo && attestation !== null ? ownAppInfo(attestation) : null,
          attestation:
            request.embedQuote && attestation !== null ? encodeAttestation(stripForCertificate(attestation)) : null,
          validity: validityOf(request, clock()),
        },
        ca,
      );
      return { certificateChain: [certificatePem(leaf), ca.certificatePem], kmsServerCa: '' };
    },
  };
}

function validityOf({ notBefore, notAfter }: WantedCertificate, now: number): Validity {
  const usual = defaultValidity(now);
  return {
    notBefore: notBefore === null ? usual.notBefore : Number(notBefore),
    notAfter: notAfter === null ? usual.notAfter : Number(notAfter),
  };
}
