import { setTimeout as delay } from 'node:timers/promises';
import type { AppraisalPolicy } from '../../attestation/appraisal/policy.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import type { Attestation } from '../../attestation/evidence/attestation.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { ServiceError } from '../../lib/errors/service-error.ts';
import type { AppAuthorizer } from '../authorization/app-authorizer.ts';
import { NO_REPORT_DATA, type OwnEvidence, ownBootInfo } from './own-evidence.ts';

/** Milliseconds for which calls wait for a new verdict while the last one is valid: a vendor may be slow to fail. */
const PATIENCE_MS = 2_000;

export interface OwnVerdictOptions {
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly appraisal: AppraisalPolicy;
  readonly authorizer: AppAuthorizer;
  /** Told about this KMS's own evidence when it passes appraisal. */
  readonly accepted?: (verified: VerifiedAttestation, as: 'self', info: BootInfo) => void;
  /** Unix seconds. */
  readonly clock: () => number;
  /** Seconds after which the evidence is verified again. */
  readonly maxAgeSeconds: number;
}

interface Verdict {
  readonly attestation: Attestation;
  readonly verified: VerifiedAttestation;
  /** When verifying it was last tried, unix seconds. */
  readonly triedAt: number;
  /** Set once it has passed appraisal. */
  info?: BootInfo;
}

/**
 * What the KMS knows of its own machine. It ages like the verdict on a caller, so revoked firmware stops a running KMS.
 * While no verdict can be had, the last one holds until its collateral expires.
 */
export class OwnVerdict {
  readonly #options: OwnVerdictOptions;
  #last: Verdict | null = null;
  #renewal: { readonly done: Promise<Verdict>; readonly patience: Promise<unknown> } | null = null;

  constructor(options: OwnVerdictOptions) {
    this.#options = options;
  }

  /**
   * @param authorizer is asked for the minimum firmware of SEV-SNP
   * @throws what making, verifying and appraising evidence throws
   */
  async bootInfo(authorizer: AppAuthorizer = this.#options.authorizer): Promise<BootInfo> {
    const { appraisal, accepted } = this.#options;
    const verdict = await this.#current();
    const { verified, info } = verdict;
    // On SEV-SNP the TCB status depends on the policy, which may have changed.
    if (info !== undefined && verified.platform.kind !== 'sev-snp') return info;
    try {
      verdict.info = await ownBootInfo(verified, appraisal, authorizer, info === undefined ? accepted : undefined);
      return verdict.info;
    } catch (error) {
      // Firmware can be updated under a running machine, and only new evidence shows that.
      if (error instanceof AppraisalError && this.#last === verdict) this.#last = null;
      throw error;
    }
  }

  async #current(): Promise<Verdict> {
    const { clock, maxAgeSeconds } = this.#options;
    const last = this.#validVerdict();
    // Below 0 when the clock was set back.
    const age = clock() - (last?.triedAt ?? 0);
    if (last !== null && age >= 0 && age < maxAgeSeconds) return last;
    const { done, patience } = (this.#renewal ??= {
      done: this.#renew().finally(() => (this.#renewal = null)),
      patience: delay(PATIENCE_MS, undefined, { ref: false }),
    });
    return Promise.race([done, patience.then(() => this.#validVerdict() ?? done)]);
  }

  async #renew(): Promise<Verdict> {
    const last = this.#last;
    try {
      // The same evidence needs no device, which may be busy or away.
      if (last !== null) return await this.#verify(last.attestation);
    } catch (error) {
      const valid = this.#validVerdict();
      if (valid !== null && isUndecided(error)) return (this.#last = { ...valid, triedAt: this.#options.clock() });
      this.#last = null;
    }
    return this.#verify(await this.#options.evidence.attest(NO_REPORT_DATA));
  }

  async #verify(attestation: Attestation): Promise<Verdict> {
    const { verifier, clock } = this.#options;
    const verified = await verifier.verify(attestation);
    return (this.#last = { attestation, verified, triedAt: clock() });
  }

  #validVerdict(): Verdict | null {
    const last = this.#last;
    return last !== null && this.#options.clock() <= last.verified.validUntil ? last : null;
  }
}

/** Collateral is missing, or the verifier is overloaded. */
function isUndecided(error: unknown): boolean {
  return (error instanceof CollateralError && error.revokedBy === null) || error instanceof ServiceError;
}
