import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import type { ImageBasis } from '../appraisal/named-image.ts';
import type { Confirmed } from './examine.ts';
import type { Check, CheckName, EvidenceVerdict, Refusal, TlsKey } from './verdict.ts';

/** The checks so far, and what a verdict needs beside them. */
export interface Findings extends Pick<EvidenceVerdict, 'checks' | 'simulated' | 'gpus' | 'claims'> {
  /** Texts for rows that the checks' values do not give. */
  readonly details: {
    readonly challenge?: string;
    readonly connection?: string;
    readonly gpus?: string;
    readonly imageType?: string;
  };
  /** null unless the evidence is that of a genuine machine. */
  readonly confirmed: Confirmed | null;
  /** Missing unless the expected image or measurement was found. */
  readonly imageBasis?: ImageBasis | undefined;
  readonly tlsKey?: TlsKey;
  /** SHA-256 of each TLS key that the machine has named in a statement over the verifier's challenge. */
  readonly siteKeys?: readonly Uint8Array[];
}

const NAMES: readonly CheckName[] = [
  'hardware',
  'debug-disabled',
  'page-removal-hidden',
  'tcb-status',
  'advisories',
  'tcb-evaluation-number',
  'image-measured',
  'application-measured',
  'measurements-listed',
  'binding',
  'report-data',
  'app-id',
  'compose-hash',
  'os-image-hash',
  'gpus',
];

/** The checks of evidence that did not verify: nothing it says was checked. */
export function checksOfUnverified(refusal: Refusal): readonly Check[] {
  return checksWithOnly({ name: 'hardware', tier: 'contraindicated', value: null, refusal });
}

/** All checks, of which only this one was made. */
export function checksWithOnly(check: Check): readonly Check[] {
  return NAMES.map((name) => (name === check.name ? check : { name, tier: 'none', value: null, refusal: null }));
}

/** A check that is not in the list was not made. */
export function checkOf(checks: readonly Check[], name: CheckName): Check {
  return checks.find((check) => check.name === name) ?? { name, tier: 'none', value: null, refusal: null };
}

export function firstRefusal(checks: readonly Check[]): Refusal | null {
  return checks.find(({ refusal }) => refusal !== null)?.refusal ?? null;
}

export function isRefusal(error: unknown): error is Refusal {
  return error instanceof VerificationError || error instanceof AppraisalError || error instanceof CollateralError;
}

/** The image of a Nitro Enclave has the application in it. */
export function isEnclave(checks: readonly Check[]): boolean {
  return String(checkOf(checks, 'hardware').value).endsWith('nitro-enclave');
}

export function isSevSnp(checks: readonly Check[]): boolean {
  return String(checkOf(checks, 'hardware').value).endsWith('sev-snp');
}

export function notAttestedConnection(reason: string): Refusal {
  return new AppraisalError('CONNECTION_NOT_ATTESTED', reason);
}
