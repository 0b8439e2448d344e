import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import type { Log } from '../../lib/log/log.ts';

/** Seconds by which a clock may be wrong: clients refuse signatures with a time further away (notes/kms.md section 13). */
export const CLOCK_TOLERANCE = 300;

/**
 * The time at which a service judges evidence: that of its machine, but never before a date that a vendor has signed.
 * No reading of the machine's clock is remembered, so one that was ahead leaves no trace. This time stands still while
 * that clock is behind, so intervals must not be measured with it.
 */
export class VerificationClock {
  readonly #clock: () => number;
  readonly #log: Pick<Log, 'warn'>;
  #signedAt = 0;

  /** @param clock of the machine, unix seconds */
  constructor(clock: () => number, log: Pick<Log, 'warn'>) {
    this.#clock = clock;
    this.#log = log;
  }

  readonly now = (): number => Math.max(this.#clock(), this.#signedAt);

  /** The latest date that a vendor has signed, unix seconds; 0 without any. */
  get signedAt(): number {
    return this.#signedAt;
  }

  /** @param signedAt a date of issue whose signature was verified, and was made by a key that only the vendor holds */
  readonly advance = (signedAt: number): void => {
    if (!(signedAt > this.#signedAt)) return;
    this.#signedAt = signedAt;
    if (this.#clock() < signedAt - CLOCK_TOLERANCE)
      this.#log.warn(
        { signedAt: new Date(signedAt * 1000).toISOString() },
        'the clock is wrong: a vendor has signed a later date, at which evidence is judged',
      );
  };

  /** Judges once more if collateral that was fetched meanwhile is dated after the time of the first attempt. */
  async judging<T>(judge: () => Promise<T>): Promise<T> {
    const at = this.now();
    try {
      const result = await judge();
      if (this.#signedAt <= at) return result;
    } catch (error) {
      if (this.#signedAt <= at) throw error;
    }
    return judge();
  }

  /** @param verifier one whose clock is `now` */
  guarding(verifier: AttestationVerifier): AttestationVerifier {
    return { verify: (evidence) => this.judging(() => verifier.verify(evidence)) };
  }
}
