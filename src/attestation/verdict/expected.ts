import type { Claim } from '../appraisal/claim.js';
import { checkImage } from '../appraisal/image.js';
import type { ImageRules } from '../appraisal/known-images.js';
import { bytesOfHex } from '../forms/byte-text.js';
import type { Binding } from '../forms/evidence.js';
import { AppraisalError } from '../../errors/appraisal-error.js';
import { VerificationError } from '../../errors/verification-error.js';
import { VerifyInputError } from '../../errors/verify-input-error.js';
import { equalBytes } from '../../encoding/bytes.js';
import { hex } from '../../encoding/hex.js';
import type { Confirmed } from './examine.js';
import type { Expected } from './options.js';
import type { Check, CheckName, Refusal } from './verdict.js';

/** The checked and decoded form. null for what may be anything. */
export type ExpectedBytes = Readonly<Record<keyof Expected, Uint8Array | null>>;

const REPORT_DATA_BYTES = 64;
const LENGTHS = {
  reportData: { least: 0, most: REPORT_DATA_BYTES },
  appId: { least: 20, most: 20 },
  composeHash: { least: 32, most: 32 },
  osImageHash: { least: 32, most: 32 },
} as const;

/** @throws VerifyInputError USAGE, naming the field. A value that is there but undefined is a mistake, not a wish. */
export function readExpected(expected: Expected): ExpectedBytes {
  const known = Object.keys(LENGTHS) as (keyof Expected)[];
  const unknown = Object.keys(expected).find((name) => !Object.hasOwn(LENGTHS, name));
  if (unknown !== undefined) throw usage(`${unknown} is none of ${known.join(', ')}`);
  const bytes = (name: keyof Expected): Uint8Array | null => {
    if (!Object.hasOwn(expected, name)) return null;
    const value = expected[name];
    const found = typeof value === 'string' ? bytesOfHex(value) : value;
    const { least, most } = LENGTHS[name];
    if (!(found instanceof Uint8Array) || found.length < least || found.length > most)
      throw usage(`${name} is not ${least === most ? most : `at most ${most}`} bytes, or their hex`);
    return found;
  };
  return {
    reportData: bytes('reportData'),
    appId: bytes('appId'),
    composeHash: bytes('composeHash'),
    osImageHash: bytes('osImageHash'),
  };
}

/** Checks that evidence attests the key it came with. */
export function bindingCheck(binding: Binding | null, { reportData }: Confirmed): Check {
  if (binding === null) return { name: 'binding', tier: 'none', value: null, refusal: null };
  if (reportData !== null && equalBytes(reportData, binding.reportData))
    return { name: 'binding', tier: 'affirming', value: binding.to, refusal: null };
  const refusal = mismatch(`the evidence was not made for the ${binding.to} it came with`);
  return { name: 'binding', tier: 'contraindicated', value: null, refusal };
}

export interface ExpectedContext {
  /** Those of the appraisal. */
  readonly claims: readonly Claim[];
  readonly images: ImageRules;
  /** True when the report data bind evidence of GPUs. */
  readonly vouchesForGpus: boolean;
}

/** One check for each value that can be expected, in the order of `Expected`. */
export async function expectedChecks(
  expected: ExpectedBytes,
  confirmed: Confirmed,
  { claims, images, vouchesForGpus }: ExpectedContext,
): Promise<readonly Check[]> {
  const { reportData, appInfo } = confirmed;
  const isMeasured = claims.some(({ name, tier }) => name === 'application-measured' && tier === 'affirming');
  const application = isMeasured ? appInfo : null;
  return [
    check('report-data', padded(expected.reportData), padded(reportData), {
      missing: () => mismatch('the evidence has no report data'),
      other: () => (vouchesForGpus ? notVouchedFor() : mismatch('report data are not the expected ones')),
    }),
    check('app-id', expected.appId, application?.appId ?? null, {
      missing: () => notMeasured('application id'),
      other: (found, wanted) =>
        new AppraisalError('APP_ID_MISMATCH', `another application: its id is ${found}, not ${wanted}`),
    }),
    check('compose-hash', expected.composeHash, application?.composeHash ?? null, {
      missing: () => notMeasured('compose file'),
      other: (found, wanted) =>
        new AppraisalError('COMPOSE_HASH_MISMATCH', `another compose file: its hash is ${found}, not ${wanted}`),
    }),
    await imageCheck(expected.osImageHash, confirmed, images),
  ];
}

async function imageCheck(
  expected: Uint8Array | null,
  { launch, vmConfig }: Confirmed,
  images: ImageRules,
): Promise<Check> {
  const name = 'os-image-hash';
  if (expected === null) return { name, tier: 'none', value: null, refusal: null };
  const hash = hex(expected);
  try {
    if (launch === null) throw new AppraisalError('IMAGE_NOT_VERIFIABLE', 'an SGX enclave boots no image');
    const unchecked = await checkImage(launch, { hash, vmConfig }, images);
    return { name, tier: unchecked.length === 0 ? 'affirming' : 'warning', value: hash, refusal: null };
  } catch (error) {
    if (!(error instanceof AppraisalError || error instanceof VerificationError)) throw error;
    return { name, tier: 'contraindicated', value: null, refusal: error };
  }
}

/** @param found null when no hardware signature covers it */
function check(
  name: CheckName,
  expected: Uint8Array | null,
  found: Uint8Array | null,
  refuse: { readonly missing: () => Refusal; readonly other: (found: string, wanted: string) => Refusal },
): Check {
  const value = found === null ? null : hex(found);
  if (expected === null) return { name, tier: 'none', value, refusal: null };
  const wanted = hex(expected);
  if (value === wanted) return { name, tier: 'affirming', value, refusal: null };
  return {
    name,
    tier: 'contraindicated',
    value,
    refusal: value === null ? refuse.missing() : refuse.other(value, wanted),
  };
}

/** Report data as the guest agent pads them. */
function padded(reportData: Uint8Array | null): Uint8Array | null {
  if (reportData === null) return null;
  const all = new Uint8Array(Math.max(REPORT_DATA_BYTES, reportData.length));
  all.set(reportData);
  return all;
}

function mismatch(detail: string): VerificationError {
  return new VerificationError('REPORT_DATA_MISMATCH', detail);
}

function notVouchedFor(): VerificationError {
  return new VerificationError(
    'GPU_BINDING_MISMATCH',
    'the machine does not vouch for this evidence of GPUs: it may be old, or of GPUs elsewhere',
  );
}

function notMeasured(what: string): AppraisalError {
  return new AppraisalError('APPLICATION_NOT_MEASURED', `no hardware signature covers the ${what} in this evidence`);
}

function usage(detail: string): VerifyInputError {
  return new VerifyInputError('USAGE', `expected values: ${detail}`);
}
