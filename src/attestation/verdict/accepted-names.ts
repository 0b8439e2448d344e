import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { TCB_STATUSES } from '../dcap/tcb-status.ts';

/** The findings other than Intel's statuses and advisories that a verdict accepts by name. */
export const WAIVERS = [
  'simulated',
  'unchecked-firmware',
  'unchecked-revocation',
  'nitro-tpm',
  'forwarded',
  'root-keys',
  'certificate-key',
  'ingress',
  'development-image',
  'unencrypted-disk',
  'unpinned-kms',
  'recording',
  'any-application',
  'any-os-image',
] as const;
export type Waiver = (typeof WAIVERS)[number];

const STATUSES: readonly string[] = TCB_STATUSES.filter((status) => status !== 'Revoked');
const MAX_NAMES = 256;

export const isStatus = (name: string): boolean => STATUSES.includes(name);
export const isAdvisory = (name: string): boolean => /^[A-Z]+(-[A-Z]+)*-\d+$/.test(name);

/** @throws VerifyInputError USAGE for a name that could never match */
export function readAccepted(names: unknown, source: string): readonly string[] {
  const usage = (detail: string): Error => new VerifyInputError('USAGE', `${source} ${detail}`);
  if (!Array.isArray(names) || names.length > MAX_NAMES || !names.every((name) => typeof name === 'string'))
    throw usage(`is not a list of at most ${MAX_NAMES} names`);
  const unknown = names.find((name) => !isStatus(name) && !isAdvisory(name) && !WAIVERS.some((one) => one === name));
  if (unknown === undefined) return names;
  if (unknown === 'Revoked') throw usage('has Revoked, which is never accepted');
  throw usage(
    `has "${unknown.slice(0, 64)}", which is neither an advisory such as INTEL-SA-01010 nor one of ${[...STATUSES, ...WAIVERS].join(', ')}`,
  );
}
