import { sha256 } from '../../lib/crypto/sha256.ts';
import { claimedPpid } from '../dcap/pck-chain.ts';
import { parseNsmDocument } from '../nitro/document.ts';
import { parseSnpReport } from '../sev-snp/report.ts';
import { parseQuote } from '../tdx/quote.ts';
import type { PlatformEvidence } from './attestation.ts';
import { rawDeviceId } from './measurements.ts';

/**
 * The device id that a verifier would compute, read from unverified evidence.
 * @throws VerificationError, also for a TDX quote that does not carry its PCK certificate
 */
export function claimedDeviceId(platform: PlatformEvidence): Uint8Array {
  switch (platform.kind) {
    case 'tdx':
    case 'gcp-tdx':
      return sha256(claimedPpid(parseQuote(platform.quote)));
    case 'sev-snp':
      return sha256(parseSnpReport(platform.report).chipId);
    case 'nitro-enclave':
      return sha256(rawDeviceId({ kind: platform.kind, document: parseNsmDocument(platform.nsmQuote) }));
    case 'aws-nitro-tpm':
      return sha256(rawDeviceId({ kind: platform.kind, document: parseNsmDocument(platform.attestationDoc) }));
  }
}
