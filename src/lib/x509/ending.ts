// Everything with a date after which it stops keys. docs/guides/renewals.md has a row for each kind.
import type { Metric } from '../metrics/metric.ts';

const DAY = 86_400;
const LEAST_LEAD = 900;

/** The most seconds by which a warning precedes the end. */
export const GREATEST_LEADS = {
  // Time to carry a file to a site without a network.
  'intel-collateral': 7 * DAY,
  'google-list': 7 * DAY,
  'amd-list': 7 * DAY,
  'google-ca': 30 * DAY,
  'amd-certificate': 30 * DAY,
  'machine-certificate': 30 * DAY,
  'kms-certificate': 30 * DAY,
  // Public CAs' certificates are renewed well before that.
  'policy-certificate': 14 * DAY,
  'provider-certificate': 14 * DAY,
  'database-certificate': 14 * DAY,
  'database-client': 14 * DAY,
  'app-ca': 14 * DAY,
  // Another CA may take new machines.
  'policy-ca': 180 * DAY,
  'provider-ca': 180 * DAY,
  'database-ca': 180 * DAY,
  'last-pin': 180 * DAY,
  // A quarter of the longest lifetime that a KMS gives it.
  svid: DAY / 4,
} as const;

export type EndingKind = keyof typeof GREATEST_LEADS;

export interface Ending {
  readonly kind: EndingKind;
  /** Tells several of one kind apart, or "". Anybody may read it, and it comes from a small set. */
  readonly of: string;
  /** For operators, where `of` does not say which one it is. */
  readonly detail?: string;
  /** Its last second, unix time. null if it could not be read. */
  readonly end: number | null;
  /** Seconds from its issue to its end. */
  readonly lifetime: number;
}

export type EndingState = 'ok' | 'ending' | 'ended' | 'unknown';

export const unknownEnding = (kind: EndingKind, of: string, detail: string): Ending => ({
  kind,
  of,
  detail,
  end: null,
  lifetime: 0,
});

/** What renews itself does so with a third of its lifetime left, or earlier. So the last quarter means trouble. */
export function leadOf({ kind, lifetime }: Pick<Ending, 'kind' | 'lifetime'>): number {
  // An SVID may last only seconds, and would then warn all the time.
  const least = kind === 'svid' ? 0 : LEAST_LEAD;
  return Math.min(GREATEST_LEADS[kind], Math.max(least, Math.floor(lifetime / 4)));
}

/** @param now unix seconds */
export function stateOf(ending: Ending, now: number): EndingState {
  if (ending.end === null) return 'unknown';
  if (Math.floor(now) > ending.end) return 'ended';
  return ending.end - now < leadOf(ending) ? 'ending' : 'ok';
}

const URGENCY: readonly EndingState[] = ['ended', 'ending', 'unknown', 'ok'];

/** The most urgent first. */
export function byUrgency(endings: readonly Ending[], now: number): readonly Ending[] {
  const rank = (one: Ending): number => URGENCY.indexOf(stateOf(one, now));
  return endings.toSorted((a, b) => rank(a) - rank(b) || (a.end ?? 0) - (b.end ?? 0));
}

/** The most urgent one of each kind and `of`. */
export function mostUrgent(endings: readonly Ending[], now: number): readonly Ending[] {
  const groups = Map.groupBy(byUrgency(endings, now), ({ kind, of }) => `${kind} ${of}`);
  return [...groups.values()].flatMap((group) => group.slice(0, 1));
}

export function endingMetrics(endings: readonly Ending[], now: number): readonly Metric[] {
  const urgent = mostUrgent(endings, now);
  const dated = urgent.filter(({ end }) => end !== null);
  const gauge = (name: string, help: string, all: readonly Ending[], valueOf: (one: Ending) => number): Metric => ({
    name,
    help,
    type: 'gauge',
    samples: all.map((one) => ({ labels: { kind: one.kind, of: one.of }, value: valueOf(one) })),
  });
  return [
    gauge('dstack_end_timestamp_seconds', 'When something that keys depend on ends, unix time.', dated, ({ end }) =>
      Number(end),
    ),
    gauge('dstack_end_lead_seconds', 'Seconds before that end from which on it is a warning.', dated, leadOf),
    gauge('dstack_end_unknown', '1 while that end cannot be read.', urgent, ({ end }) => Number(end === null)),
  ];
}
