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
 * Tells whether evidence may be that of this KMS's `rpc.key`, which leaks with the roots and never expires.
 * @param certificates TLS certificates that this KMS has had, PEM
 */
export function ownApplication(certificates: readonly string[]): (info: BootInfo, isKey: boolean) => boolean {
  const own = certificates.flatMap(applicationIn);
  // A machine gets its boot keys before it measures their provider, and so before a KMS can run on it.
  return ({ appId, keyProviderInfo }, isKey) =>
    own.some((kms) => kms.appId === appId && !(isKey && kms.hasKeyProvider && keyProviderInfo === ''));
}

/** Nothing for a certificate without readable evidence, which no caller could use either. */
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
