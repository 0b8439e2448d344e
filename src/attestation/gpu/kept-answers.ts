import { type Renewable, RenewingCache } from '../../lib/async/renewing-cache.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { AnswerValidity, GpuAnswers, GpuQuestion } from './options.ts';

/** Answers kept: two files for each kind of firmware, and an answer about the key of each GPU. */
const KEPT = { capacity: 1024, maxKeyLength: 128 };
/** Seconds after which an answer is asked for again. Revocations should arrive within the hour. */
const RENEW_SECONDS: Readonly<Record<GpuQuestion['kind'], number>> = { reference: 86_400, status: 3_600 };
/** Seconds between attempts while the service does not deliver. */
const RETRY_SECONDS = 60;

interface Kept extends AnswerValidity {
  readonly answer: Uint8Array;
}

/**
 * Keeps what NVIDIA published, for programs that judge GPUs often. Answers are verified first, renewed after some time,
 * and serve as long as they are valid while the service is away. Calls with the same question share one request.
 */
export class KeptGpuAnswers implements GpuAnswers {
  readonly #source: GpuAnswers;
  readonly #clock: () => number;
  readonly #earlier: GpuAnswers | null;
  readonly #notRenewed: (error: CollateralError) => void;
  readonly #kept: RenewingCache<Kept>;

  /**
   * @param clock unix seconds
   * @param earlier what an earlier run kept, such as a recording: serves until there is something newer
   * @param notRenewed told when a kept answer serves because no newer one could be had
   */
  constructor(
    source: GpuAnswers,
    clock: () => number,
    earlier: GpuAnswers | null = null,
    notRenewed: (error: CollateralError) => void = () => undefined,
  ) {
    this.#notRenewed = notRenewed;
    this.#source = source;
    this.#clock = clock;
    this.#earlier = earlier;
    this.#kept = new RenewingCache({ ...KEPT, clock, endsAt: ({ endsAt }) => endsAt });
  }

  async lookUp(question: GpuQuestion): Promise<Uint8Array> {
    const known = this.#kept.get(question.key);
    if (known?.isValid === true && !known.isDue) return known.value.answer;
    return (await this.#kept.lookUp(question.key, () => this.#renew(question))).answer;
  }

  async #renew(question: GpuQuestion): Promise<Kept> {
    const known = this.#kept.get(question.key) ?? (await this.#fromEarlier(question));
    try {
      const fresh = await this.#ask(this.#source, question, () => this.#clock());
      // Somebody on the way could otherwise undo a revocation, even one that is no longer in force itself.
      if ((fresh.issuedAt ?? 0) < (known?.value.issuedAt ?? 0))
        throw new CollateralError('COLLATERAL_REJECTED', `the answer to ${question.key} is older than the one before`);
      this.#kept.set(question.key, fresh, RENEW_SECONDS[question.kind]);
      return fresh;
    } catch (error) {
      if (known?.isValid !== true || !(error instanceof CollateralError)) throw error;
      this.#notRenewed(error);
      known.renewIn(RETRY_SECONDS);
      return known.value;
    }
  }

  async #fromEarlier(question: GpuQuestion): Promise<Renewable<Kept> | undefined> {
    if (this.#earlier === null) return undefined;
    try {
      const atOwnDate = (answer: Uint8Array): number => question.validFrom?.(answer) ?? this.#clock();
      this.#kept.set(question.key, await this.#ask(this.#earlier, question, atOwnDate), 0);
    } catch (error) {
      if (!(error instanceof CollateralError)) throw error;
    }
    return this.#kept.get(question.key);
  }

  async #ask(source: GpuAnswers, question: GpuQuestion, at: (answer: Uint8Array) => number): Promise<Kept> {
    const answer = await source.lookUp(question);
    try {
      return { answer, ...question.verify(answer, at(answer)) };
    } catch (cause) {
      if (!(cause instanceof VerificationError)) throw cause;
      throw new CollateralError('COLLATERAL_REJECTED', `the answer to ${question.key} does not verify`, { cause });
    }
  }
}
