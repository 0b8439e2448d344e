import { X509Certificate } from 'node:crypto';
import { perObject } from '../../lib/async/per-object.ts';
import { type Ending, stateOf } from '../../lib/x509/ending.ts';
import type { Problem } from './readiness.ts';

const lastEndOf = perObject((pems: readonly string[]) => ({
  at: Math.max(...pems.map((pem) => new X509Certificate(pem).validToDate.getTime())),
}));

/** New pins take new machines, however short-lived the old ones are. */
export function lastPinEnding(pems: readonly string[], of: string): Ending {
  return { kind: 'last-pin', of, end: lastEndOf(pems).at / 1000, lifetime: Infinity };
}

/**
 * A warning when the last of the pinned CAs ends soon.
 * @param now milliseconds since the Unix epoch
 * @param server what they are pinned for; anybody may read it
 */
export function pinWarnings(pems: readonly string[], now: number, server = 'the policy service'): readonly Problem[] {
  const state = pems.length === 0 ? 'ok' : stateOf(lastPinEnding(pems, server), now / 1000);
  if (state === 'ok') return [];
  const reason = `every pinned CA of ${server} ${state === 'ended' ? 'has ended' : 'ends soon'}`;
  const end = new Date(lastEndOf(pems).at).toISOString();
  return [
    { status: 'warning', reason, detail: `${reason}, the last at ${end}: replace this KMS by one with other pins` },
  ];
}
