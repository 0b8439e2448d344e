import type { ImageRules } from '../appraisal/known-images.ts';
import type { AppraisalPolicy } from '../appraisal/policy.ts';
import type { GpuOptions } from '../gpu/options.ts';
import type { Fetch } from '../public-services.ts';
import type { SnpTcbRequirement } from '../sev-snp/tcb-requirements.ts';
import type { Sources } from '../sources.ts';

/** Accepted states of firmware and microcode; by default up to date, with no open advisory. A verdict takes neither a grace period nor `any`. */
export type TcbPolicy = Partial<
  Pick<
    AppraisalPolicy,
    'acceptedTcbStatuses' | 'tcbGraceSeconds' | 'acceptedAdvisoryIds' | 'minimumTcbEvaluationNumber'
  >
>;

/** A file or a response: its bytes, its text, or its parsed JSON. */
export type Input = Uint8Array | ArrayBuffer | string | object;

/** Options of `verifyUrl`. */
export interface UrlOptions extends Partial<Omit<JudgeOptions, 'expected' | 'gpus' | 'serverCertificate'>> {
  /** Makes all requests. It hides the server's TLS key, so in Node it needs `forwarded` in `accept`. For collateral alone, use `sources`. */
  readonly fetch?: Fetch;
}

export interface JudgeOptions {
  /** The time to judge at; usually now. */
  readonly at: Date;
  /** Source of the vendors' collateral. Without one, only Nitro Enclaves can be verified. */
  readonly sources?: Sources;
  /**
   * Root certificates, PEM or DER, that replace the vendors'. Evidence accepted under a root that is not a vendor's
   * need not come from hardware.
   */
  readonly roots?: readonly Uint8Array[];
  /** Files for SEV-SNP, PEM or DER: a VCEK or VLEK, AMD's chain, its revocation list. They must lead to a root. */
  readonly amdCertificates?: readonly Uint8Array[];
  readonly tcb?: TcbPolicy;
  /**
   * Minimum firmware of SEV-SNP machines. One below it, or with a CPU that is not listed, is refused whatever `tcb`
   * accepts. Without a list, such a machine passes only if `unchecked-firmware` is accepted.
   */
  readonly sevSnpTcbRequirements?: readonly SnpTcbRequirement[] | undefined;
  /** Launch measurements of OS images, to compare `expected.osImageHash` with; by default none are known. */
  readonly images?: ImageRules;
  readonly expected?: Expected;
  /** Has no effect: every verdict is strict. */
  readonly strict?: boolean;
  /** TCB statuses, advisories and other findings to accept (docs/guides/verifying-an-application.md). */
  readonly accept?: readonly string[];
  /** The certificate, DER or PEM, of the TLS connection over which the evidence came. The machine must attest its key. */
  readonly serverCertificate?: Uint8Array | string;
  /** Demands GPUs. Then `expected` has no report data: the machine must vouch in them for the evidence of its GPUs. */
  readonly gpus?: ExpectedGpus;
}

/** Evidence of GPUs that came with that of a machine (notes/gpu-evidence.md section 6.2). */
export interface ExpectedGpus extends Pick<
  GpuOptions,
  'allowTrailingZeros' | 'toleratedMeasurements' | 'allowSignersOnHold'
> {
  /** The 32 random bytes that were sent to the machine. */
  readonly challenge: Uint8Array;
  /** SHA-256 of the session key's SubjectPublicKeyInfo, if that was sent too. */
  readonly sessionKeyHash?: Uint8Array;
  /** Evidence of the GPUs, each bundle as the machine handed it out. */
  readonly bundles: readonly Uint8Array[];
  /** The machine's boot record of its GPUs, as it handed it out; null without. */
  readonly bootRecord: Uint8Array | null;
  /** Number of GPUs, switches not counted; by default any but none. */
  readonly count?: number;
}

/**
 * Expected values, as bytes or hex. Each value given must be found under a hardware
 * signature. A verdict needs a challenge, the compose hash, the OS image and, for a machine with a KMS, its root.
 */
export interface Expected {
  /** The 1 to 64 random bytes that were sent to `/attestation?challenge=`. Shows that the evidence is fresh. */
  readonly challenge?: Uint8Array | string;
  /** In place of `challenge`, for data that the application chose: at most 64 bytes, padded with zeros. */
  readonly reportData?: Uint8Array | string;
  /** 20 bytes. */
  readonly appId?: Uint8Array | string;
  /** SHA-256 of the compose file `app-compose.json`. */
  readonly composeHash?: Uint8Array | string;
  /** The OS image, or that of a Nitro Enclave. On TDX and SEV-SNP `images` must know its launch measurements. */
  readonly osImageHash?: Uint8Array | string;
  /** One of these, in place of `composeHash`. */
  readonly composeHashes?: readonly (Uint8Array | string)[];
  /** One of these, in place of `osImageHash`. */
  readonly osImages?: readonly (Uint8Array | string)[];
  /** The machine's keys are from a KMS with one of these roots (`ca_pubkey`). Adds the check `kms-root`. */
  readonly kmsRoots?: readonly (Uint8Array | string)[];
  /** The machine is one of these, by the device ids that a KMS's policy lists. Adds the check `device-id`. */
  readonly devices?: readonly (Uint8Array | string)[];
  /** The whole measurement of the running machine is one of these. Adds the check `mr-aggregated`. */
  readonly mrAggregated?: readonly (Uint8Array | string)[];
  /**
   * The machine is on one of these: `tdx`, `gcp-tdx`, `sev-snp`, `nitro` or `nitro-tpm`. Adds the check `platform`. Without
   * it, only `tdx` and enclaves pass.
   */
  readonly platforms?: readonly string[];
  /** A machine on GCP is in a project with one of these numbers. A machine there needs it. Without `platforms`, this demands GCP. */
  readonly gcpProjects?: readonly (string | number)[];
  /** The oldest accepted edition of Intel's ratings. If `JudgeOptions.tcb` has one too, the higher one counts. */
  readonly minimumTcbEvaluationNumber?: number;
  /** Number of GPUs. Their evidence is taken from the answer, unless `JudgeOptions.gpus` has it. */
  readonly gpus?: number;
  /** Refuses also where the connection cannot be checked, as without `JudgeOptions.serverCertificate` or in a browser. */
  readonly connection?: boolean;
  /** As in `JudgeOptions`. */
  readonly strict?: boolean;
  readonly accept?: readonly string[];
}
