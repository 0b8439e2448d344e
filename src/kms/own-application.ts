import type { BootInfo } from '../attestation/evidence/boot-info.js';
import { unverifiedAppInfo } from '../attestation/evidence/measurements.js';
import { decodeSentEvidence, evidenceInCertificate } from '../attestation/ra-tls/sent-evidence.js';
import { hex } from '../lib/encoding/hex.js';
import { DstackError } from '../lib/errors/base.js';
import { parsePemChain } from '../lib/x509/pem.js';
import { type AppAuthorizer, forwardingTo } from './app-authorizer.js';
import { OWN_VIEW } from './own-evidence.js';

interface OwnApplication {
  readonly appId: string;
  readonly hasKeyProvider: boolean;
}

/**
 * The same policy, which gives the KMS's own application keys and certificates of a later root on bound sessions only.
 * `rpc.key` leaks with the roots, and the evidence for it never expires, so it would pass for that application.
 * @param certificates TLS certificates that this KMS has had, PEM
 */
export function bindingOwnApplication(
  authorizer: AppAuthorizer,
  currentEpoch: number,
  certificates: readonly string[],
): AppAuthorizer {
  if (currentEpoch === 0) return authorizer;
  const own = certificates.flatMap(applicationIn);
  // A machine gets its boot keys before it measures their provider, and so before a KMS can run on it.
  const isOwn = ({ appId, keyProviderInfo }: BootInfo, isKey: boolean): boolean =>
    own.some((kms) => kms.appId === appId && !(isKey && kms.hasKeyProvider && keyProviderInfo === ''));
  return {
    ...forwardingTo(authorizer),
    async authorizeApp(info, operation, wanted) {
      const decision = await authorizer.authorizeApp(info, operation, wanted);
      const mustBind = wanted?.rootEpoch !== 0 && isOwn(info, operation === 'app_get_key');
      return mustBind ? { ...decision, requireSessionBinding: true } : decision;
    },
  };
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
