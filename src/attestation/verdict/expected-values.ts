import { isBytes } from '../../lib/encoding/bytes.ts';
import { readEnum } from '../../lib/encoding/enum.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { bytesOfHex } from '../forms/byte-text.ts';
import { hasProjectsWithoutGcp, type PlatformRules, readGcpProject } from '../platform-rules.ts';
import { PLATFORMS } from '../tee-variant.ts';
import { readAccepted } from './accepted-names.ts';
import type { Expected } from './options.ts';

/** The accepted values; null for any. */
export type OneOf = readonly Uint8Array[] | null;

/** `Expected`, checked and decoded. */
export type ExpectedBytes = Readonly<
  Record<'reportData' | 'appId' | 'composeHash' | 'osImageHash' | 'kmsRoot' | 'device' | 'mrAggregated', OneOf>
> & {
  readonly challenge: Uint8Array | null;
  readonly gpus: number | null;
  /** 0 for any. */
  readonly minimumTcbEvaluationNumber: number;
  readonly connection: boolean;
  readonly accept: readonly string[];
} & PlatformRules;

export const REPORT_DATA_BYTES = 64;
const MAX_VALUES = 256;
const MAX_GPUS = 64;
const MAX_EDITION = 0xffff_ffff;
/** The least and most bytes of a value. */
const LENGTHS = {
  challenge: [1, 64],
  reportData: [0, REPORT_DATA_BYTES],
  appId: [20, 20],
  composeHash: [32, 32],
  composeHashes: [32, 32],
  osImageHash: [32, 32],
  osImages: [32, 32],
  // SubjectPublicKeyInfo of a P-256 key.
  kmsRoots: [91, 91],
  devices: [32, 32],
  mrAggregated: [32, 32],
} as const;
export const EXPECTED_KEYS: readonly string[] = [
  ...Object.keys(LENGTHS),
  'gpus',
  'minimumTcbEvaluationNumber',
  'connection',
  'strict',
  'accept',
  'platforms',
  'gcpProjects',
];
type Name = keyof typeof LENGTHS;

/** @throws VerifyInputError USAGE, naming the field. A value that is there but undefined is a mistake. */
export function readExpected(expected: Expected, source = 'expected values'): ExpectedBytes {
  const usage = (detail: string): Error => new VerifyInputError('USAGE', `${source}: ${detail}`);
  const has = (name: keyof Expected): boolean => name in expected;
  const bytes = (name: Name, value: unknown, place: string = name): Uint8Array => {
    const found = typeof value === 'string' ? bytesOfHex(value) : value;
    const [least, most] = LENGTHS[name];
    if (isBytes(found) && found.length >= least && found.length <= most) return found;
    const range = least === 0 ? `at most ${most}` : `${least} to ${most}`;
    throw usage(`${place} is not ${least === most ? most : range} bytes, or their hex`);
  };
  const one = (name: Name): OneOf => (has(name) ? [bytes(name, expected[name])] : null);
  const list = (name: Name): OneOf => {
    if (!has(name)) return null;
    const values: unknown = expected[name];
    if (!Array.isArray(values) || values.length === 0 || values.length > MAX_VALUES)
      throw usage(`${name} is not a list of 1 to ${MAX_VALUES} values`);
    return values.map((value, index) => bytes(name, value, `${name}.${index}`));
  };
  const either = (single: Name, several: Name): OneOf => {
    if (has(single) && has(several)) throw usage(`give ${single} or ${several}, not both`);
    return one(single) ?? list(several);
  };
  const flag = (name: 'connection' | 'strict'): boolean => {
    if (has(name) && typeof expected[name] !== 'boolean') throw usage(`${name} is neither true nor false`);
    return expected[name] === true;
  };
  const number = (name: 'gpus' | 'minimumTcbEvaluationNumber', least: number, most: number): number | null => {
    if (!has(name)) return null;
    const value = expected[name] ?? Number.NaN;
    if (Number.isInteger(value) && value >= least && value <= most) return value;
    throw usage(`${name} is not a number of ${least} to ${most}`);
  };
  const unknown = Object.keys(expected).find((name) => !EXPECTED_KEYS.includes(name));
  if (unknown !== undefined) throw usage(`${unknown} is none of ${EXPECTED_KEYS.join(', ')}`);
  // Every verdict is strict, so only the form of this key matters.
  flag('strict');
  // Beside GPUs that no machine vouches for, the challenge is theirs and the report data are the machine's.
  if (has('challenge') && has('reportData') && !has('gpus')) throw usage('give challenge or reportData, not both');
  return {
    challenge: one('challenge')?.[0] ?? null,
    reportData: one('reportData'),
    appId: one('appId'),
    composeHash: either('composeHash', 'composeHashes'),
    osImageHash: either('osImageHash', 'osImages'),
    kmsRoot: list('kmsRoots'),
    device: list('devices'),
    mrAggregated: list('mrAggregated'),
    ...readPlatformRules(expected, usage),
    gpus: number('gpus', 1, MAX_GPUS),
    minimumTcbEvaluationNumber: number('minimumTcbEvaluationNumber', 0, MAX_EDITION) ?? 0,
    connection: flag('connection'),
    accept: has('accept') ? readAccepted(expected.accept, `${source}: accept`) : [],
  };
}

function readPlatformRules(expected: Expected, usage: (detail: string) => Error): PlatformRules {
  const list = <T>(name: keyof PlatformRules, read: (value: unknown) => T): readonly T[] | null => {
    if (!(name in expected)) return null;
    const values: unknown = expected[name];
    if (!Array.isArray(values) || values.length === 0 || values.length > MAX_VALUES)
      throw usage(`${name} is not a list of 1 to ${MAX_VALUES} values`);
    return values.map((value, index) =>
      readOrThrow(
        () => read(value),
        (reason) => usage(`${name}.${index} ${reason}`),
      ),
    );
  };
  const rules = {
    platforms: list('platforms', (value) => readEnum(value, PLATFORMS)),
    gcpProjects: list('gcpProjects', readGcpProject),
  };
  if (hasProjectsWithoutGcp(rules)) throw usage('Google Cloud projects are named, so the platforms must have gcp-tdx');
  return rules;
}
