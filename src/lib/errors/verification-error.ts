import { DstackError, orNull } from './base.ts';
import type { DcapCode } from './codes/dcap.ts';
import type { EvidenceCode } from './codes/evidence.ts';
import type { GpuCode } from './codes/gpu.ts';
import type { NsmCode } from './codes/nsm.ts';
import type { SevSnpCode } from './codes/sev-snp.ts';
import type { SignatureChainCode } from './codes/signature-chain.ts';
import type { TpmCode } from './codes/tpm.ts';
import type { X509Code } from './codes/x509.ts';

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
