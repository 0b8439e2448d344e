import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { unverifiedAppInfo } from '../../attestation/evidence/measurements.js';
import { decodeSentEvidence, evidenceInCertificate } from '../../attestation/ra-tls/sent-evidence.js';
import { hex } from '../../lib/encoding/hex.js';
import { DstackError } from '../../lib/errors/base.js';
import { parsePemChain } from '../../lib/x509/pem.js';
import { OWN_VIEW } from '../own-evidence.js';

interface OwnApplication {
  readonly appId: string;
  readonly hasKeyProvider: boolean;
}

/**
 * Makes a test of whether a caller's evidence may be that of this KMS's own TLS key, `rpc.key`. That key leaks with the
 * roots, and its evidence never expires. The test takes `isKey`, which is true for a request for keys.
 * @param certificates TLS certificates that this KMS has had, PEM
 */
export function ownApplication(certificates: readonly string[]): (info: BootInfo, isKey: boolean) => boolean {
  const own = certificates.flatMap(applicationIn);
  return ({ appId, keyProviderInfo }, isKey) => {
    // A machine asks for its boot keys before it measures their provider. If the KMS's evidence has a provider, such a
    // request cannot be made with it.
    const isBootRequest = isKey && keyProviderInfo === '';
    return own.some((kms) => kms.appId === appId && !(isBootRequest && kms.hasKeyProvider));
  };
}

/** The application that a certificate's evidence names. Without readable evidence there is none, and no thief can use it. */
function applicationIn(pem: string): readonly OwnApplication[] {
  try {
    const sent = evidenceInCertificate(parsePemChain(pem, 1)[0] ?? new Uint8Array(), null);
    if (sent === null) return [];
    const { appId, keyProviderInfo } = unverifiedAppInfo(decodeSentEvidence(sent), OWN_VIEW);
    return [{ appId: hex(appId), hasKeyProvider: keyProviderInfo.length > 0 }];
  } catch (error) {
    if (error instanceof DstackError) return [];
    throw error;
  }
}
