import type { EvidenceVerdict } from '../../attestation/verdict/verdict.js';
import { messageChain } from '../../lib/errors/base.js';
import { CollateralError } from '../../lib/errors/collateral-error.js';
import type { Row, RowName } from './rows.js';

/** Something needed for the verdict is not to be had now. Says nothing about the evidence. */
export function isUndecided({ refusal }: EvidenceVerdict): boolean {
  return refusal instanceof CollateralError && refusal.revokedBy === null;
}

/** The answer in one line, which also names what was not checked. */
export function headlineOf(verdict: EvidenceVerdict, rows: readonly Row[]): string {
  const { refusal } = verdict;
  if (refusal !== null)
    return `${isUndecided(verdict) ? 'UNDECIDED' : 'REFUSED'} ${refusal.code}: ${messageChain(refusal)}`;
  if (verdict.claims['kind'] === 'gpu-bundle') return 'GENUINE GPUs, no machine or application checked';
  const identity: readonly RowName[] = ['application', 'operating system', 'KMS', 'GPUs'];
  const idOnly = rows.find(({ name, result }) => name === 'application' && result === 'warning');
  const asExpected = rows.filter(({ name, result }) => identity.includes(name) && result === 'passed');
  if (asExpected.length === 0 && idOnly === undefined) return 'GENUINE, application not checked';
  const open = rows.filter(
    (row) =>
      [...identity, 'connection', 'other evidence'].includes(row.name) && row.result !== 'passed' && row !== idOnly,
  );
  const names = (some: readonly Row[]): string => listed(some.map(({ name }) => name));
  return [
    'GENUINE',
    ...(idOnly === undefined ? [] : ['application id as expected (that alone proves no code)']),
    ...(asExpected.length === 0 ? [] : [`${names(asExpected)} as expected`]),
    ...(open.length === 0 ? [] : [`${names(open)} not checked`]),
  ].join(', ');
}

/** `a, b and c` */
function listed(names: readonly string[]): string {
  return [names.slice(0, -1).join(', '), ...names.slice(-1)].filter((part) => part !== '').join(' and ');
}
