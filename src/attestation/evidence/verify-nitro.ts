import { equalBytes } from '../../lib/encoding/bytes.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import type { NitroPlatform } from '../nitro/document.ts';
import { nitroRoot } from '../nitro/root.ts';
import { bootPcrs } from '../nitro/tpm-pcrs.ts';
import { type VerifiedNsmDocument, verifyNsmDocument } from '../nitro/verify.ts';
import { checkPcr14 } from '../tpm/event-pcr.ts';
import type { TrustRoots } from '../trust-roots.ts';
import { type Attestation, type PlatformEvidence, teeVariantOf } from './attestation.ts';
import type { VerifiedAttestation } from './verified.ts';
import type { VerifierCache } from './verifier-cache.ts';

type NitroEvidence = Extract<PlatformEvidence, { kind: NitroPlatform }>;

interface NitroOptions {
  /** Unix seconds. */
  readonly now: number;
  readonly roots: TrustRoots;
  readonly cache: VerifierCache;
}

/**
 * Verifies the attestation of a Nitro Enclave or a NitroTPM (notes/attestation.md section 5.2). Its variant is not
 * signed, so the document must confirm it.
 * @throws VerificationError
 */
export function verifyNitro(
  attestation: Attestation,
  evidence: NitroEvidence,
  options: NitroOptions,
): VerifiedAttestation {
  const { document, validUntil } = verifiedDocument(evidence, options);
  const { userData } = document;
  if (userData === null)
    throw new VerificationError('NSM_USER_DATA_MISSING', 'NSM attestation document does not contain user_data');
  if (!equalBytes(userData, attestation.stack.reportData))
    throw new VerificationError('NSM_USER_DATA_MISMATCH', 'NSM user_data does not match report_data');
  const verified = {
    variant: teeVariantOf(evidence),
    attestation,
    reportData: userData,
    advisoryIds: [],
    tcb: null,
    verifiedAt: options.now,
    validUntil,
  };
  const { kind } = evidence;
  if (kind === 'nitro-enclave') return { ...verified, platform: { kind, document }, tcbStatus: '' };
  // Throws unless all are present: the measurements are made of them.
  bootPcrs(document);
  const bootPcr14 = checkPcr14(document.pcrs, attestation.stack.runtimeEvents, 'sha384');
  // AWS publishes no TCB status. Deployed contracts accept only this word, so policies get it; verdicts do not.
  return { ...verified, platform: { kind, document, bootPcr14 }, tcbStatus: 'UpToDate' };
}

function verifiedDocument(evidence: NitroEvidence, { now, roots, cache }: NitroOptions): VerifiedNsmDocument {
  try {
    return verifyNsmDocument(evidence.kind === 'nitro-enclave' ? evidence.nsmQuote : evidence.attestationDoc, {
      nowMs: now * 1000,
      root: nitroRoot(roots, evidence.kind),
      platform: evidence.kind,
      memory: cache.certificates,
    });
  } catch (error) {
    throw withContext(error, 'NSM attestation verification failed');
  }
}
