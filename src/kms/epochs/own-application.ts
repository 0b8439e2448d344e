import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { unverifiedAppInfo } from '../../attestation/evidence/measurements.ts';
import { decodeSentEvidence, evidenceInCertificate } from '../../attestation/ra-tls/sent-evidence.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { parsePemChain } from '../../lib/x509/pem.ts';
import { OWN_VIEW } from '../self/own-evidence.ts';

interface OwnApplication {
  readonly appId: string;
  readonly hasKeyProvider: boolean;
}

/**
 * Returns a function that tells whether a caller's evidence may be a replay of the evidence for this KMS's own TLS key,
 * `rpc.key`. That key leaks with the roots, and its evidence never expires.
 * @param certificates TLS certificates that this KMS has had, PEM
 */
export function ownApplication(certificates: readonly string[]): (info: BootInfo, isKeyRequest: boolean) => boolean {
  const own = certificates.flatMap(applicationIn);
  return ({ appId, keyProviderInfo }, isKeyRequest) => {
    // A booting machine asks for its keys before it measures their provider, so its evidence names none. If the KMS's
    // own evidence names a provider, such a request cannot be a replay of it.
    const isBootRequest = isKeyRequest && keyProviderInfo === '';
    return own.some((kms) => kms.appId === appId && !(isBootRequest && kms.hasKeyProvider));
  };
}

/**
 * Returns the application that a certificate's evidence names, as a list of one. The list is empty if the certificate
 * has no readable evidence, since a thief then has nothing to replay.
 */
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
