import { DstackError } from './base.ts';

/** Why this machine could not produce evidence. */
export type EvidenceSourceCode =
  | 'DEVICE_ABSENT'
  | 'DEVICE_BUSY'
  | 'DEVICE_FAILED'
  | 'DEVICE_TIMEOUT'
  | 'NOT_THIS_PLATFORM';

/** The device behind the evidence did not deliver. */
export class EvidenceSourceError extends DstackError<EvidenceSourceCode> {}

/** The kernel shows no log of the boot. Callers get DEVICE_ABSENT, but the remedy is not that of a device. */
export class NoBootLog extends EvidenceSourceError {}

export function abandoned(cause: unknown): EvidenceSourceError {
  return new EvidenceSourceError('DEVICE_TIMEOUT', 'the request for evidence was abandoned', { cause });
}
