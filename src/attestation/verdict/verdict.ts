import type { Claim, ClaimName } from '../appraisal/claim.ts';
import type { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import type { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { VerificationError } from '../../lib/errors/verification-error.ts';
import type { GpuStatement } from './gpu-statement.ts';

/** The application that a hardware signature names; all values in hex. */
export interface MeasuredApplication {
  readonly appId: string;
  readonly composeHash: string;
  readonly instanceId: string;
}

/** `tee`: the TEE's own measurements. `vtpm`: only a cloud's virtual TPM, on GCP and on a NitroTPM. */
export type ImageVoucher = 'tee' | 'vtpm';

export interface EvidenceVerdict {
  /** True when the evidence is genuine, acceptable, and what was expected. */
  readonly accepted: boolean;
  /** The first reason against it; null when accepted. */
  readonly refusal: Refusal | null;
  /** The verdict in one line. It begins with GENUINE, SIMULATED, REFUSED or UNDECIDED, and names all that has not passed. */
  readonly summary: string;
  /** For a refusal that further options would resolve, one sentence for each of them; else empty. */
  readonly nextSteps: readonly string[];
  /** The checks in few rows, for people. */
  readonly rows: readonly Row[];
  /** True for evidence under a root that is not the vendor's, which need not come from hardware. */
  readonly simulated: boolean;
  /** The party that vouches for the OS image. Missing unless the evidence is accepted, and an image or a measurement was expected. */
  readonly imageVouchedBy?: ImageVoucher;
  /** The server's key, to pin; null unless the evidence is accepted and the check `connection` has passed, or has a warning that `ingress` accepts. */
  readonly tlsKey: TlsKey | null;
  /** At most one of each name. Those up to `os-image-hash` always come first, in the same order, and `gpus` is last. */
  readonly checks: readonly Check[];
  /** null for evidence that is not genuine, or names no application under a hardware signature. */
  readonly application: MeasuredApplication | null;
  /**
   * For genuine evidence in a certificate: whether that is valid and signed by its chain (`warning`: it came without its
   * issuer). The value is when it expires. A refusal also fails the check `binding`.
   */
  readonly certificate?: Omit<Check, 'name'>;
  /** GPUs and switches; empty unless they were asked for and accepted. */
  readonly gpus: readonly GpuStatement[];
  /** Everything the hardware signed; empty unless the evidence is genuine. */
  readonly claims: Claims;
}

/**
 * Why evidence is refused: it is not genuine (VerificationError), genuine but not acceptable (AppraisalError), or cannot
 * be decided because something the vendor publishes is missing (CollateralError). `code` names the reason.
 */
export type Refusal = VerificationError | AppraisalError | CollateralError;

/**
 * Claims of the appraisal; `binding`, whether evidence attests the key it came with, in a certificate or in the answer of
 * Bootstrap; one for each value that the caller may expect; and `gpus`. Its value is the number of GPUs; where nobody asked
 * for them, as the machine counted them at boot. The names after `gpus` are there only where they apply: AMD's revocation
 * list, the certificate around the evidence, the server's TLS key, a root that is not the vendor's, evidence of further
 * machines in the same answer, whether the image is for `production` or `development`, an expected device, measurement,
 * platform or project, a contract, a disk that is not encrypted, and a time other than the present.
 */
export type CheckName =
  | ClaimName
  | 'binding'
  | 'report-data'
  | 'app-id'
  | 'compose-hash'
  | 'os-image-hash'
  | 'kms-root'
  | 'gpus'
  | 'revocation'
  | 'certificate'
  | 'connection'
  | 'vendor-root'
  | 'other-evidence'
  | 'image-type'
  | 'storage-encrypted'
  | 'device-id'
  | 'mr-aggregated'
  | 'platform'
  | 'gcp-project'
  | 'contract'
  | 'time';

/** One question about the evidence, for people. */
export interface Row {
  readonly name: RowName;
  readonly result: 'passed' | 'warning' | 'failed' | 'not checked';
  /** The finding, or the reason why there was no check. */
  readonly detail: string;
}
export type RowName =
  | 'evidence'
  | 'revocation'
  | 'firmware'
  | 'debug mode'
  | 'challenge'
  | 'report data'
  | 'certificate'
  | 'connection'
  | 'other evidence'
  | 'application'
  | 'operating system'
  | 'image type'
  | 'disk'
  | 'measurement'
  | 'device'
  | 'platform'
  | 'time'
  | 'KMS'
  | 'contract'
  | 'GPUs';

export interface TlsKey {
  /** SubjectPublicKeyInfo, DER in hex. */
  readonly spki: string;
  /** Its hash as curl's `--pinnedpubkey` takes it: `sha256//` and base64. */
  readonly pin: string;
}

/** One question about the evidence. `tier` is `none` where it was not asked, or could not be answered. */
export interface Check extends Omit<Claim, 'name' | 'refusal'> {
  readonly name: CheckName;
  /** Null unless contraindicated. */
  readonly refusal: Refusal | null;
}

/**
 * Content of genuine evidence as JSON, bytes in lower-case hex, times in ISO 8601. Nothing that the host wrote beside it
 * is in there.
 */
export type Claims = { readonly [name: string]: ClaimValue } & { readonly tcbStatus?: string };
export type ClaimValue = string | number | null | readonly string[] | Claims;
