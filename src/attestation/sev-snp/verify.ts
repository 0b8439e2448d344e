import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { CertificateFile } from '../../lib/x509/certificate-file.ts';
import type { CertificateFetcher } from '../certificate-fetcher.ts';
import { CertificateMemory } from '../certificate-memory.ts';
import type { SnpRoots } from '../trust-roots.ts';
import { carriedCertificates, type Endorsement } from './certificates.ts';
import { type EndorsedSigner, endorseSigner } from './endorse.ts';
import { judgeFirmware, type SnpFirmware } from './firmware.ts';
import { NO_AMD_FILES } from './given-files.ts';
import { checkGuestPolicy, isDebugGuest } from './guest-policy.ts';
import { KeyService } from './key-service.ts';
import type { SnpReport } from './report.ts';
import type { SnpTcbRequirements } from './tcb-requirements.ts';

/** Inputs that the relying party may add to the evidence. */
export interface SnpInputs {
  readonly files?: CertificateFile;
  readonly requirements?: SnpTcbRequirements;
}

export interface SnpOptions extends SnpInputs {
  /** Unix seconds. */
  readonly now: number;
  readonly roots: SnpRoots;
  readonly certificates: CertificateFetcher;
  /** Base address of AMD's Key Distribution Service. */
  readonly kdsUrl: string;
  readonly memory?: CertificateMemory;
}

/** Facts of a report found genuine. */
export type SnpVerdict = SnpFirmware & EndorsedSigner;

const MASK_CHIP_KEY = 1 << 1;
/** Bits 4 to 2 of the key flags name the signing key. */
const SIGNING_KEYS: Readonly<Record<number, Endorsement>> = { 0: 'vcek', 1: 'vlek' };

/**
 * Verifies that a report is genuine (notes/attestation.md section 5.6). Checks of the report itself come first: they are
 * cheap, and a report they refuse causes no request to AMD's service. Then come the certificates, and the signature
 * with the certified key.
 * @param chain certificates sent with the report, in any of their forms
 * @throws VerificationError of the SNP and X.509 codes
 * @throws AppraisalError DEBUG_MODE for a genuine report of a guest whose memory the host may read
 * @throws CollateralError when a certificate is unavailable
 */
export async function verifySnpReport(
  report: SnpReport,
  chain: readonly Uint8Array[],
  {
    now,
    roots,
    certificates,
    kdsUrl,
    files = NO_AMD_FILES,
    requirements = null,
    memory = new CertificateMemory(),
  }: SnpOptions,
): Promise<SnpVerdict> {
  const endorsement = endorsementOf(report);
  checkGuestPolicy(report);
  const service = new KeyService(kdsUrl, certificates, memory);
  const signer = await endorseSigner(report, carriedCertificates(chain, endorsement, memory), {
    now,
    roots,
    service,
    endorsement,
    files,
    memory,
  });
  if (isDebugGuest(report)) throw new AppraisalError('DEBUG_MODE', 'the amd sev-snp guest may be debugged by its host');
  return { ...judgeFirmware(report, requirements), ...signer };
}

export function endorsementOf({ keyFlags }: SnpReport): Endorsement {
  if ((keyFlags & MASK_CHIP_KEY) !== 0)
    throw new VerificationError('SNP_CHIP_KEY_MASKED', 'the amd sev-snp report is not signed: the chip key is masked');
  const number = (keyFlags >>> 2) & 7;
  const endorsement = SIGNING_KEYS[number];
  if (endorsement === undefined)
    throw new VerificationError(
      'SNP_SIGNING_KEY_UNSUPPORTED',
      `amd sev-snp signing key ${number} is neither VCEK nor VLEK`,
    );
  return endorsement;
}
