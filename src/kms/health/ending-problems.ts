import { type Ending, type EndingKind, type EndingState, mostUrgent, stateOf } from '../../lib/x509/ending.ts';
import type { Problem } from './readiness.ts';

const RENEW_FILE = 'renew collateral_file, or see in the log why the collateral service gives nothing newer';
const RENEW_PUBLISHED = 'renew collateral_file, or let this KMS reach that address';
const OF_COLLATERAL = {
  ending: 'collateral ends soon',
  ended: 'collateral has ended, so machines of its kind are refused',
  unknown: 'collateral cannot be read',
} as const;
const VERBS = { ending: 'ends soon', ended: 'has ended', unknown: 'cannot be read, so its end is unknown' } as const;

type Words = readonly [name: string, remedy: string];

const COLLATERAL: Partial<Record<EndingKind, Words>> = {
  'intel-collateral': ["Intel's collateral", RENEW_FILE],
  'google-list': ["Google's revocation list", RENEW_PUBLISHED],
  'google-ca': ["Google's intermediate CA", RENEW_PUBLISHED],
  'amd-list': ["AMD's revocation list", RENEW_PUBLISHED],
  'amd-certificate': ["AMD's certificate", RENEW_PUBLISHED],
};

const CERTIFICATES: Partial<Record<EndingKind, Words>> = {
  'machine-certificate': ["the vendor's certificate of a machine", 'have its host fetch a new one'],
  'policy-certificate': ['a certificate that the policy service shows', 'renew it, and its intermediates'],
  'policy-ca': ['the CA of the policy service', 'give the service a certificate from another CA that this KMS trusts'],
  'provider-certificate': ['a certificate that a chain endpoint shows', 'tell the provider'],
  'provider-ca': ['the CA of a chain endpoint', 'ask the provider for its next CA, which must be among the pins'],
};

/** All replicas have the same ends, so these are warnings. @param now unix seconds */
export function endingProblems(endings: readonly Ending[], now: number): readonly Problem[] {
  const troubled = endings.filter((one) => stateOf(one, now) !== 'ok');
  return mostUrgent(troubled, now).flatMap((ending) => {
    const state = stateOf(ending, now);
    return state === 'ok' ? [] : [problemOf(ending, state)];
  });
}

function problemOf({ kind, of, detail = of, end }: Ending, state: Exclude<EndingState, 'ok'>): Problem {
  const [name, remedy] = COLLATERAL[kind] ?? CERTIFICATES[kind] ?? [kind, 'renew it'];
  const reason = kind in COLLATERAL ? OF_COLLATERAL[state] : `${name} ${VERBS[state]}`;
  const which = [...new Set([of, detail])].filter((text) => text !== '').join(': ');
  const subject = which === '' ? name : `${name} (${which})`;
  if (end === null) return { status: 'warning', reason, detail: `${subject} ${VERBS.unknown}` };
  const when = `${state === 'ended' ? 'ended' : 'ends'} at ${new Date(end * 1000).toISOString()}`;
  return { status: 'warning', reason, detail: `${subject} ${when}: ${remedy}` };
}
