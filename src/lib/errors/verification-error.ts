import { DstackError, orNull } from './base.js';
import type { DcapCode } from './codes/dcap.js';
import type { EvidenceCode } from './codes/evidence.js';
import type { GpuCode } from './codes/gpu.js';
import type { NsmCode } from './codes/nsm.js';
import type { SevSnpCode } from './codes/sev-snp.js';
import type { SignatureChainCode } from './codes/signature-chain.js';
import type { TpmCode } from './codes/tpm.js';
import type { X509Code } from './codes/x509.js';

export type VerificationCode =
  | DcapCode
  | NsmCode
  | EvidenceCode
  | TpmCode
  | SevSnpCode
  | GpuCode
  | X509Code
  | SignatureChainCode;

/** The evidence is not genuine: malformed, forged, expired, or not bound to the key or data it came with. */
export class VerificationError extends DstackError<VerificationCode> {}

/** null in place of a VerificationError. */
export const unlessRefused = <T>(read: () => T): T | null => orNull(VerificationError, read);
