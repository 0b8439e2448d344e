import { type VerificationCode, VerificationError } from '../errors/verification-error.ts';

/**
 * Time during which a signed object is valid. Kept with its verdict, so that a cached verdict is checked against the
 * clock at each use.
 */
export interface TimeWindow {
  /** Unix seconds, first valid second. */
  readonly from: number;
  /** Unix seconds, last valid second (whatever expires "at" a time has `until` one second before it). */
  readonly until: number;
  /** Code of the refusal before and after the window. */
  readonly early: VerificationCode;
  readonly late: VerificationCode;
  /** Name of the signed object, for the error message. */
  readonly subject: string;
}

/**
 * @param now unix seconds; fractions are dropped, as every window is in whole seconds
 * @throws VerificationError with the window's own code
 */
export function assertWithin(window: TimeWindow, now: number): void {
  const second = Math.floor(now);
  if (!(second >= window.from))
    throw new VerificationError(window.early, `${window.subject} is valid from ${isoTime(window.from)}, not yet`);
  if (!(second <= window.until))
    throw new VerificationError(window.late, `${window.subject} has expired: valid until ${isoTime(window.until)}`);
}

/** Checks the windows in order. @throws VerificationError with the code of the first one `now` is outside of */
export function assertAllWithin(windows: readonly TimeWindow[], now: number): void {
  for (const window of windows) assertWithin(window, now);
}

export function isWithinAll(windows: readonly TimeWindow[], now: number): boolean {
  const second = Math.floor(now);
  return windows.every(({ from, until }) => from <= second && second <= until);
}

/** The earliest `until` of the windows, unix seconds. */
export function earliestEnd(windows: readonly TimeWindow[]): number {
  let until = Number.MAX_SAFE_INTEGER;
  for (const window of windows) until = Math.min(until, window.until);
  return until;
}

function isoTime(unixSeconds: number): string {
  const date = new Date(unixSeconds * 1000);
  return Number.isNaN(date.getTime()) ? 'always' : date.toISOString();
}
