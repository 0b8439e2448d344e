import type { CheckName } from '../../../kms/readiness/readiness.js';
import type { Trial } from './trial.js';

/** For each readiness check of a KMS, the row that tries it, or what to call it among the things not checked. */
const READINESS: Readonly<Record<CheckName, { readonly row: string } | { readonly notChecked: string }>> = {
  'root keys': { row: 'key directory' },
  'root epochs': { row: 'key directory' },
  policy: { row: 'self-authorization' },
  'audit log': { row: 'audit log' },
  collateral: { row: 'collateral' },
  clock: { row: 'collateral' },
  certificates: { notChecked: 'expiry of certificates' },
  epochs: { notChecked: 'epochs of other replicas' },
  replicas: { row: 'replica' },
  backup: { notChecked: 'stored backups' },
  'in service': { notChecked: 'whether the KMS is in service' },
};

/** To try a port or a lock is to take it, perhaps from a KMS that is starting. */
const BESIDES_READINESS = [
  'whether ports and sockets are free',
  'whether another KMS holds the key directory or the audit log',
  'applications and their OS images',
];

/** What may still keep a KMS from serving when none of these trials has failed. */
export function notChecked(trials: readonly Trial[]): readonly string[] {
  const open = Object.entries(READINESS).flatMap(([name, how]) => {
    if ('notChecked' in how) return [how.notChecked];
    return trials.some(({ subject }) => subject === how.row) ? [] : [name];
  });
  return [...new Set(trials.flatMap(({ untried }) => untried ?? [])), ...open, ...BESIDES_READINESS];
}
