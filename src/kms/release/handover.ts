import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { HandoverMode } from '../config/unsafe-settings.ts';

/** A window that is forgotten closes by itself. */
const MAX_SECONDS = 3600;

/** Whether root keys may leave now (`core.handover`). */
export class Handover {
  readonly mode: HandoverMode;
  readonly #now: () => number;
  /** False: only on the admin port. */
  readonly #isPublic: boolean;
  #closesAt = Number.NEGATIVE_INFINITY;

  /** @param now monotonic clock, milliseconds: setting the time of day must not keep the window open */
  constructor(mode: HandoverMode, now: () => number, isPublic: boolean) {
    this.#isPublic = isPublic;
    this.mode = mode;
    this.#now = now;
  }

  /**
   * Opens the window for so many seconds from now, or closes it with 0.
   * @throws ServiceError INVALID_ARGUMENT
   */
  setWindow(seconds: number): void {
    if (this.mode !== 'window')
      throw invalidArgument(`there is no window to open or close: core.handover is "${this.mode}"`);
    if (seconds > MAX_SECONDS) throw invalidArgument(`seconds must be at most ${MAX_SECONDS}`);
    this.#closesAt = this.#now() + seconds * 1000;
  }

  /** Seconds for which the window stays open; 0 when it is closed. */
  get secondsLeft(): number {
    return Math.max(0, (this.#closesAt - this.#now()) / 1000);
  }

  /** @throws AppraisalError HANDOVER_CLOSED */
  assertOpen(listener: 'rpc' | 'admin' = 'rpc'): void {
    if (listener === 'rpc' && !this.#isPublic && this.mode !== 'off')
      throw new AppraisalError(
        'HANDOVER_CLOSED',
        'public KMS key handover is disabled; use the admin listener with its token',
      );
    if (this.mode === 'insecure-always' || (this.mode === 'window' && this.secondsLeft > 0)) return;
    throw new AppraisalError(
      'HANDOVER_CLOSED',
      this.mode === 'off'
        ? 'Boot denied: this KMS hands its root keys to nobody'
        : diagnosed(
            'Boot denied: this KMS hands over its root keys only while an administrator lets it',
            'HANDOVER_WINDOW_CLOSED',
          ),
    );
  }
}
