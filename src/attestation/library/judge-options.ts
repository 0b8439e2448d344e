import { isBytes } from '../../lib/encoding/bytes.ts';
import { withInherited } from '../../lib/encoding/json-fields.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { readTcbPolicy } from '../appraisal/tcb-policy.ts';
import { parseExpectFile } from '../verdict/expect-file.ts';
import { EXPECTED_KEYS } from '../verdict/expected-values.ts';
import type { Expected, ExpectedGpus, JudgeOptions, TcbPolicy } from '../verdict/options.ts';
import { assertRecord, bytesOf, checkKeys, isRecord, kindOf, usage } from './arguments.ts';

export const OPTIONS = {
  demanding: ['expected', 'strict', 'gpus', 'tcb', 'sevSnpTcbRequirements'],
  others: ['at', 'sources', 'roots', 'amdCertificates', 'images', 'accept', 'serverCertificate'],
} as const satisfies Record<string, readonly (keyof JudgeOptions)[]>;

/** Callers always name the time. Within this distance of the clock, it counts as the present. */
const PRESENT_MS = 3_600_000;

const TCB = {
  demanding: ['minimumTcbEvaluationNumber'],
  others: ['acceptedTcbStatuses', 'acceptedAdvisoryIds', 'tcbGraceSeconds'],
} as const satisfies Record<string, readonly (keyof TcbPolicy)[]>;

export const GPU_TOLERANCE = ['allowTrailingZeros', 'toleratedMeasurements', 'allowSignersOnHold'] as const;

const GPUS = {
  demanding: ['challenge', 'sessionKeyHash', 'count'],
  others: ['bundles', 'bootRecord', ...GPU_TOLERANCE],
} as const satisfies Record<string, readonly (keyof ExpectedGpus)[]>;

/**
 * A caller's options, with nothing in them but what the library documents.
 * @throws VerifyInputError USAGE
 */
export function checkedOptions(given: JudgeOptions): JudgeOptions & { readonly isOtherTime?: boolean } {
  assertRecord(given as unknown, 'the options');
  const known: readonly string[] = [...OPTIONS.demanding, ...OPTIONS.others];
  const misplaced = EXPECTED_KEYS.find((key) => key in given && !known.includes(key));
  if (misplaced !== undefined) throw usage(`the options: ${misplaced} would not be checked here: put it into expected`);
  checkKeys(given as unknown, 'the options', OPTIONS);
  const { at, sources, roots, amdCertificates, images, tcb, expected, gpus, serverCertificate } = given;
  const { strict, accept, sevSnpTcbRequirements } = given;
  if (strict !== undefined && typeof strict !== 'boolean') throw usage('strict is neither true nor false');
  if (sources !== undefined && !(isRecord(sources) && (sources.collateral ?? sources.certificates ?? sources.gpus)))
    throw usage(`sources must come from recordedSources or publicServices, but is ${kindOf(sources)}`);
  if ((images ?? null) !== null && typeof images?.known?.launchMeasurements !== 'function')
    throw usage('images must come from knownImages');
  // null stands for an absent option where that accepts no more evidence.
  return withoutUndefined({
    at,
    isOtherTime: Math.abs(Number(at) - Date.now()) > PRESENT_MS,
    sources,
    images: images ?? undefined,
    accept,
    sevSnpTcbRequirements,
    roots: ifGiven(roots, (list) => files(list, 'roots')),
    amdCertificates: ifGiven(amdCertificates, (list) => files(list, 'amdCertificates')),
    serverCertificate: ifGiven(serverCertificate ?? undefined, (file) => bytesOf(file, 'serverCertificate')),
    tcb: ifGiven(tcb ?? undefined, checkedTcb),
    expected: ifGiven(expected, checkedExpected),
    gpus: ifGiven(gpus, checkedGpus),
  }) as JudgeOptions;
}

/** The parsed JSON of an expect file is taken too. Its keys are checked where its values are. */
export function checkedExpected(expected: Expected): Expected {
  assertRecord(expected as unknown, "expected, such as the parsed expect.json of the application's owner,");
  return 'version' in expected ? parseExpectFile(expected, 'expected') : withInherited(expected, EXPECTED_KEYS);
}

function checkedTcb(tcb: TcbPolicy): TcbPolicy {
  checkKeys(tcb as unknown, 'tcb', TCB);
  const policy = readOrThrow(() => readTcbPolicy(withInherited(tcb, TCB.demanding)), usage);
  if (policy.acceptedAdvisoryIds !== 'any' && !policy.tcbGraceSeconds) return policy;
  throw usage('tcb: a verdict takes neither "any" nor a grace period: name each status and advisory in accept');
}

function checkedGpus(gpus: ExpectedGpus): ExpectedGpus {
  checkKeys(gpus as unknown, 'gpus', GPUS);
  checkGpuTolerance(gpus, 'gpus');
  if (!isBytes(gpus.challenge)) throw usage(`gpus.challenge must be bytes, but is ${kindOf(gpus.challenge)}`);
  return {
    ...withInherited(gpus, GPUS.demanding),
    bundles: files(gpus.bundles, 'gpus.bundles'),
    bootRecord: gpus.bootRecord ?? null,
  };
}

/** The text "false" is true to JavaScript. @throws VerifyInputError USAGE */
export function checkGpuTolerance(options: Pick<ExpectedGpus, (typeof GPU_TOLERANCE)[number]>, name: string): void {
  const { allowTrailingZeros = false, allowSignersOnHold = false, toleratedMeasurements = [] } = options;
  for (const [key, value] of Object.entries({ allowTrailingZeros, allowSignersOnHold }))
    if (typeof value !== 'boolean') throw usage(`${name}: ${key} is neither true nor false`);
  if (!Array.isArray(toleratedMeasurements) || !toleratedMeasurements.every(Number.isInteger))
    throw usage(`${name}: toleratedMeasurements must be a list of numbers`);
}

function files(list: unknown, name: string): readonly Uint8Array[] {
  if (!Array.isArray(list)) throw usage(`${name} must be a list, but is ${kindOf(list)}`);
  return list.map((file: unknown, index) => bytesOf(file, `${name}.${index}`));
}

function ifGiven<T, R>(value: T | undefined, read: (value: T) => R): R | undefined {
  return value === undefined ? undefined : read(value);
}

function withoutUndefined<T extends object>(object: T): Partial<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Partial<T>;
}
