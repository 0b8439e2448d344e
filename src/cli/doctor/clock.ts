import { isoTime } from '../../attestation/verdict/claims.ts';
import { codeOf, type Finding, notChecked } from './finding.ts';

/** Seconds of difference that are worth a warning. */
const NOTICEABLE = 60;
/** Seconds after which a verifier refuses a Nitro document as from the future. */
const HARMFUL = 300;
const REMEDY =
  "Set this machine's clock, and keep it right with chrony or systemd-timesyncd. A container has its machine's clock.";

export function isNotYetValid(error: unknown): boolean {
  return error instanceof Error && (codeOf(error).endsWith('_NOT_YET_VALID') || isNotYetValid(error.cause));
}

/** Those who told their time while other things were tried. No time server is asked. */
export class Witnesses {
  /** Seconds that this machine is ahead, by the name of the witness. */
  readonly #ahead = new Map<string, number>();
  readonly #now: () => number;

  /** @param now Unix seconds */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** @param time Unix seconds, just told */
  add(name: string, time: number): void {
    if (Number.isFinite(time)) this.#ahead.set(name, this.#now() - time);
  }

  /** A cache repeats the date of the answer that it keeps, and says how old that is. */
  addHeader(name: string, { date = '', age = '0' }: Readonly<Record<string, string | undefined>>): void {
    this.add(name, Date.parse(date) / 1000 + Number(age));
  }

  /** @param isBeforeIssue something that a vendor has signed is not valid yet */
  finding(isBeforeIssue: boolean): Finding {
    const now = isoTime(this.#now());
    const found = (status: Finding['status'], says: string): Finding => ({ subject: 'clock', status, says });
    const wrong = (says: string, remedy: string): Finding => ({
      ...found('failed', says),
      code: 'CLOCK_WRONG',
      remedy,
    });
    const tooEarly = `${now} is before the collateral or a certificate was issued`;
    const all = [...this.#ahead];
    if (all.length === 0)
      return isBeforeIssue
        ? wrong(tooEarly, REMEDY)
        : notChecked('clock', `${now}; nobody told the time to compare it with`);
    const off = all.filter(([, ahead]) => Math.abs(ahead) > NOTICEABLE);
    // Those who agree may run on this very machine.
    if (off.length === 0 && isBeforeIssue) return found('warning', tooEarly);
    if (off.length === 0) return found('ok', `${now}, within a minute of ${all.map(([name]) => name).join(' and ')}`);
    const differences = off.map(
      ([name, ahead]) => `${span(Math.abs(ahead))} ${ahead > 0 ? 'ahead of' : 'behind'} ${name}`,
    );
    const says = `${now} is ${differences.join(', and ')}`;
    if (!all.every(([, ahead]) => Math.abs(ahead) > HARMFUL)) return found('warning', says);
    return wrong(says, `${REMEDY} If the time shown is right, the other clock is wrong.`);
  }
}

function span(seconds: number): string {
  if (seconds >= 2 * 86_400) return `${Math.round(seconds / 86_400)} days`;
  return seconds >= 7200 ? `${Math.round(seconds / 3600)} hours` : `${Math.round(seconds)} s`;
}
