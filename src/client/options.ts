import type { AppraisalPolicy } from '../attestation/appraisal/policy.ts';
import type { Sources } from '../attestation/sources.ts';
import type { TrustRoots } from '../attestation/trust-roots.ts';
import type { EpochOptions } from './key-epochs.ts';

export interface DstackKmsOptions {
  /**
   * KMSs with the same root keys, `https://host:port`. The first one is asked, the next one when it refuses or cannot
   * answer; from then on the one that answered last.
   */
  readonly urls: readonly string[];
  /**
   * The root of these KMSs, as its operator gives it to you: the CA certificate in PEM, or its public key in hex
   * (`ca_pubkey` in the answer to Bootstrap). A KMS with another root gets no request.
   */
  readonly root?: string;
  /** Take keys from any KMS, without `root`. Whoever answers at the URL then knows the keys. */
  readonly insecureAllowUnpinnedKms?: boolean;
  /** Accept a KMS whose certificate has no evidence. Evidence that is there must verify either way. */
  readonly insecureAllowUnattestedKms?: boolean;
  /**
   * Makes evidence of this machine over 64 bytes: a versioned attestation, as the guest agent's `Attest` returns it.
   * Default: evidence from the machine's TEE device.
   */
  readonly attest?: (reportData: Uint8Array, signal?: AbortSignal) => Promise<Uint8Array>;
  /**
   * The application's key named `dstack/kms-proof-v1`, 32 bytes, from the guest agent. A KMS demands it on a machine that
   * has booted, and wherever an agent makes the evidence.
   */
  readonly proofKey?: Uint8Array;
  /** The epochs of that key. Default: 0 and 0. */
  readonly proofEpochs?: EpochOptions;
  /**
   * HTTP proxy that opens tunnels to the KMS and to collateral services: `vsock://3:3128` for the parent instance of a
   * Nitro Enclave, `http://host:port` or `unix:/path`. Default: HTTPS_PROXY or ALL_PROXY of the environment.
   */
  readonly proxy?: string;
  /** Nitro Enclaves only: the application this enclave states to be, 20 bytes in hex. */
  readonly appId?: string;
  /**
   * The host's system configuration, with `vm_config` and `mr_config` for the evidence of the TEE device. Default:
   * `.sys-config.json` in $DSTACK_HOST_SHARED_DIR or /dstack/.host-shared, if it exists. Enclaves need none.
   */
  readonly sysConfigFile?: string;
  /** The configuration of this virtual machine, JSON, in place of that file. */
  readonly vmConfig?: string;
  /** SEV-SNP only: the document whose hash is HOST_DATA, in place of the one in that file or in `vmConfig`. */
  readonly mrConfig?: string;
  /** For a KMS whose policy asks for one: the ticket that this deployment was given. */
  readonly launchTicket?: string;
  /**
   * Both ends prove on every connection that their TEE is at the other end. It costs one more quote for each call, and
   * needs a KMS of this project. Default: false.
   */
  readonly bindSession?: boolean;
  /** Milliseconds a call to one KMS may take. Default: 60000. */
  readonly timeoutMs?: number;
  /** Where collateral and certificates come from that judge the evidence of the KMS. Default: the vendors' services. */
  readonly sources?: Sources;
  /** States of firmware and microcode that a KMS may have. Default: up to date. */
  readonly tcb?: Partial<Pick<AppraisalPolicy, 'acceptedTcbStatuses' | 'acceptedAdvisoryIds' | 'tcbGraceSeconds'>>;
  /**
   * Trust anchors (DER) in place of the vendors'. With others than theirs, the KMS need not run on their hardware: for
   * development systems.
   */
  readonly trustRoots?: Partial<TrustRoots>;
}
