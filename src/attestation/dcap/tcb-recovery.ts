import { isOutOfDate, type TcbJudgement } from './tcb-status.ts';

const DAY = 86_400;
/** Intel publishes a TCB recovery at once with `update=early`, and twelve months later in the standard collateral. */
export const STANDARD_UPDATE_DELAY = 365 * DAY;
/** The standard collateral does not change on the exact anniversary. */
const TOLERANCE = 15 * DAY;
/** Recoveries follow each other within three to nine months. */
const MAX_RECOVERY_INTERVAL = 275 * DAY;

/**
 * The judgement of a matched level, with the day since which it is out of date. No document states that day: `tcbDate`
 * is the last recovery that the level satisfied, more than a year before. It is derived from signed dates alone, so
 * that all verifiers agree on it and a restart does not move it.
 * @param levels the list that `level` is from
 * @param issueDate of the document, unix seconds
 */
export function judgementOf(level: TcbJudgement, levels: readonly TcbJudgement[], issueDate: number): TcbJudgement {
  const { status, tcbDate, advisoryIds } = level;
  if (!isOutOfDate(status) || tcbDate === null) return { status, tcbDate, advisoryIds };
  const later = levels.flatMap(({ tcbDate: date }) => (date !== null && date > tcbDate ? [date] : []));
  if (later.length === 0) return { status, tcbDate, outOfDateSince: tcbDate, advisoryIds };
  // A level that satisfies a further recovery gets its date. The limit keeps that from renewing the grace of older ones.
  const recovery = Math.min(...later, tcbDate + MAX_RECOVERY_INTERVAL);
  const delay = isEarly(levels, issueDate) ? 0 : STANDARD_UPDATE_DELAY;
  return { status, tcbDate, outOfDateSince: recovery + delay, advisoryIds };
}

/** True for a document with a recovery that the standard collateral does not have yet. */
export function isEarly(levels: readonly TcbJudgement[], issueDate: number): boolean {
  return levels.some(({ tcbDate }) => tcbDate !== null && issueDate - tcbDate < STANDARD_UPDATE_DELAY - TOLERANCE);
}
