// The verdict in a few words and a colour. Neither is ever stronger than its weakest row.
import { isUndecided } from '../../src/attestation/verdict/summary.ts';
import type { EvidenceVerdict, Refusal, Row, RowName } from '../../src/attestation/verdict/verdict.ts';
import { messageChain } from '../../src/lib/errors/base.ts';

export interface Headline {
  /** Green, amber and red. */
  readonly state: 'accepted' | 'unproven' | 'refused';
  /** Two lines on a phone. */
  readonly headline: string;
}

/** The rows that green needs, the weightiest first, each with the headline for when it has not passed. */
const NEEDED: readonly (readonly [RowName, string])[] = [
  ['evidence', 'Genuine GPUs, but no machine checked'],
  ['application', 'Genuine hardware, unknown application'],
  ['operating system', 'Genuine hardware, unconfirmed OS image'],
  ['challenge', 'Genuine, but it may be an old recording'],
  ['firmware', 'Genuine, but firmware not checked'],
];

const REFUSALS: Readonly<Partial<Record<Refusal['code'], string>>> = {
  APP_ID_MISMATCH: 'another application',
  COMPOSE_HASH_MISMATCH: 'another application',
  KMS_ROOT_MISMATCH: 'keys from another KMS',
  PLATFORM_MISMATCH: 'another platform',
  GCP_PROJECT_MISMATCH: 'another Google Cloud project',
  MEASUREMENT_MISMATCH: 'another measurement',
  DEVICE_MISMATCH: 'another machine',
  EXPECTATION_MISSING: 'too little to compare with',
  SIMULATED_HARDWARE: 'simulated hardware',
};

/** @param isOtherTime the visitor has entered the time to judge at */
export function headlineOf(verdict: EvidenceVerdict, isOtherTime: boolean): Headline {
  const { refusal, rows, simulated } = verdict;
  if (isUndecided(verdict)) return { state: 'unproven', headline: "No verdict: the vendor's data is missing" };
  if (refusal !== null) return { state: 'refused', headline: `Refused: ${reasonOf(refusal, rows)}` };
  const doubt = simulated
    ? 'Simulated hardware: this proves nothing'
    : doubtOf(rows.filter(({ name }) => name !== 'time'));
  if (doubt !== null) return { state: 'unproven', headline: doubt };
  if (isOtherTime) return { state: 'unproven', headline: 'Genuine at the time that you entered' };
  return { state: 'accepted', headline: 'Genuine, and the application you expect' };
}

function reasonOf(refusal: Refusal, rows: readonly Row[]): string {
  const row = rows.find(({ result, detail }) => result === 'failed' && detail.includes(messageChain(refusal)));
  return REFUSALS[refusal.code] ?? `${row?.name ?? 'evidence'} not accepted`;
}

function doubtOf(rows: readonly Row[]): string | null {
  const resultOf = (wanted: RowName): Row['result'] | undefined => rows.find(({ name }) => name === wanted)?.result;
  if (resultOf('firmware') === 'warning') return 'Genuine, but with a firmware warning';
  const missing = NEEDED.find(([name]) => resultOf(name) !== 'passed');
  if (missing !== undefined) return missing[1];
  if (rows.some(({ result }) => result === 'warning')) return 'Genuine, but with a warning';
  // No browser can check the connection, so that row alone may stay open. The summary names it.
  const isOpen = rows.some(({ name, result }) => result !== 'passed' && name !== 'connection');
  return isOpen ? 'Genuine, but not all was checked' : null;
}
