import type { Claim } from '../appraisal/claim.ts';
import { checkImage } from '../appraisal/image.ts';
import type { ImageRules } from '../appraisal/known-images.ts';
import type { ImageBasis } from '../appraisal/named-image.ts';
import type { Binding } from '../forms/evidence.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { AppraisalError } from '../../lib/errors/appraisal-error.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { VerificationError } from '../../lib/errors/verification-error.ts';
import { equalBytes, isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { whyNoAnswer } from './challenge.ts';
import type { Findings } from './check.ts';
import type { Confirmed } from './examine.ts';
import { type ExpectedBytes, type OneOf, REPORT_DATA_BYTES } from './expected-values.ts';
import { kmsChecks } from './kms.ts';
import { platformChecks } from './platform.ts';
import type { Check, CheckName, Refusal } from './verdict.ts';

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
  readonly composeFile: Uint8Array | null;
}

interface ImageCheck extends Check {
  /** Missing unless the check has passed. */
  readonly basis?: ImageBasis;
}

/** One check for each value that can be expected, in the order of `Expected`. */
export async function expectedChecks(
  expected: ExpectedBytes,
  confirmed: Confirmed,
  { claims, images, vouchesForGpus, composeFile }: ExpectedContext,
): Promise<Pick<Findings, 'checks' | 'imageBasis'>> {
  const { reportData, appInfo } = confirmed;
  const isMeasured = claims.some(({ name, tier }) => name === 'application-measured' && tier === 'affirming');
  const application = isMeasured ? appInfo : null;
  const before = [
    check('report-data', expected.reportData?.map(padded) ?? null, reportData && padded(reportData), {
      missing: () => mismatch('the evidence has no report data'),
      other: (found) => (vouchesForGpus ? notVouchedFor() : otherReportData(found, expected.challenge)),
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
  ];
  const ofPlatform = platformChecks(expected, confirmed);
  const { basis, ...image } = await imagesCheck(expected.osImageHash ?? [], confirmed, images).catch(
    (error: unknown): ImageCheck => {
      // An image that cannot be had now leaves the verdict open, unless the evidence is refused in any case.
      const isRefused = [...claims, ...before, ...ofPlatform].some(({ refusal }) => refusal !== null);
      if (!isRefused || !(error instanceof DstackError)) throw error;
      const refusal = new AppraisalError('IMAGE_NOT_VERIFIABLE', 'the files of the image cannot be had now');
      return { name: 'os-image-hash', tier: 'contraindicated', value: null, refusal };
    },
  );
  const checks = [
    ...before,
    image,
    ...kmsChecks(expected, application, composeFile),
    ...(expected.mrAggregated === null ? [] : [measurementCheck(expected.mrAggregated, confirmed)]),
    ...(expected.device === null ? [] : [deviceCheck(expected.device, confirmed)]),
    ...ofPlatform,
  ];
  const hasMeasurement = checks.some(({ name, tier }) => name === 'mr-aggregated' && tier === 'affirming');
  return { checks, imageBasis: basis ?? (hasMeasurement ? basisOfMeasurement(confirmed) : undefined) };
}

/** `mr_aggregated` stands for the image too. Beside a vTPM, it is made of that vTPM's registers alone. */
function basisOfMeasurement({ launch }: Confirmed): ImageBasis {
  if (launch?.kind === 'gcp-tdx') return 'gcp-vtpm';
  return launch?.kind === 'aws-nitro-tpm' ? 'nitro-tpm' : 'tee';
}

/** The refusal leaves out the value found, because pasting it would make any machine pass. */
function measurementCheck(expected: OneOf, { appInfo }: Confirmed): Check {
  return check('mr-aggregated', expected, appInfo?.mrAggregated ?? null, {
    missing: () => new AppraisalError('MEASUREMENT_MISMATCH', 'a quote, report or document alone has no mr_aggregated'),
    other: () => new AppraisalError('MEASUREMENT_MISMATCH', 'the machine has another mr_aggregated than expected'),
  });
}

/** An AMD host can have the chip id replaced by zeros, and all such machines would share one device id. */
function deviceCheck(expected: OneOf, { rawDeviceId }: Confirmed): Check {
  return check('device-id', expected, isAllZero(rawDeviceId) ? null : sha256(rawDeviceId), {
    missing: () => new AppraisalError('DEVICE_MISMATCH', 'the evidence does not name its device'),
    other: (found) => new AppraisalError('DEVICE_MISMATCH', `another device: its id is ${found}`),
  });
}

/** Tries the image that the host names first: its refusal says most, and it is usually the only one to compute. */
async function imagesCheck(
  expected: readonly Uint8Array[],
  confirmed: Confirmed,
  images: ImageRules,
): Promise<ImageCheck> {
  const isNamed = (hash: Uint8Array): number => Number(confirmed.vmConfig.includes(hex(hash)));
  let refused: Check | null = null;
  for (const hash of expected.toSorted((a, b) => isNamed(b) - isNamed(a))) {
    const result = await imageCheck(hash, confirmed, images);
    if (result.refusal === null) return result;
    refused ??= result;
  }
  return refused ?? { name: 'os-image-hash', tier: 'none', value: null, refusal: null };
}

async function imageCheck(
  expected: Uint8Array,
  { launch, vmConfig, appInfo }: Confirmed,
  images: ImageRules,
): Promise<ImageCheck> {
  const name = 'os-image-hash';
  const hash = hex(expected);
  try {
    if (launch === null) throw new AppraisalError('IMAGE_NOT_VERIFIABLE', 'an SGX enclave boots no image');
    const composeHash = appInfo === null ? '' : hex(appInfo.composeHash);
    const { basis, unchecked } = await checkImage(launch, { hash, vmConfig, composeHash }, images);
    return { name, tier: unchecked.length === 0 ? 'affirming' : 'warning', value: hash, refusal: null, basis };
  } catch (error) {
    if (!(error instanceof AppraisalError || error instanceof VerificationError)) throw error;
    return { name, tier: 'contraindicated', value: null, refusal: error };
  }
}

/** @param found null when no hardware signature covers it */
function check(
  name: CheckName,
  expected: OneOf,
  found: Uint8Array | null,
  refuse: { readonly missing: () => Refusal; readonly other: (found: string, wanted: string) => Refusal },
): Check {
  const value = found === null ? null : hex(found);
  if (expected === null) return { name, tier: 'none', value, refusal: null };
  const wanted = expected.map(hex);
  if (value !== null && wanted.includes(value)) return { name, tier: 'affirming', value, refusal: null };
  return {
    name,
    tier: 'contraindicated',
    value,
    refusal: value === null ? refuse.missing() : refuse.other(value, wanted.join(' or ')),
  };
}

/** Report data as the guest agent pads them. */
function padded(reportData: Uint8Array): Uint8Array {
  const all = new Uint8Array(Math.max(REPORT_DATA_BYTES, reportData.length));
  all.set(reportData);
  return all;
}

function mismatch(detail: string): VerificationError {
  return new VerificationError('REPORT_DATA_MISMATCH', detail);
}

function otherReportData(found: string, challenge: Uint8Array | null): VerificationError {
  return mismatch(challenge === null ? 'report data are not the expected ones' : whyNoAnswer(challenge, found));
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
