import { isBytes } from '../../lib/encoding/bytes.ts';
import { isJsonObject, withInherited } from '../../lib/encoding/json-fields.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { isAdvisory, isStatus } from './accepted-names.ts';
import { readExpected } from './expected-values.ts';

/** The file that an application's owner publishes for verifiers. The fields are those of `Expected`, in hex. */
export interface ExpectFile {
  readonly appId?: string;
  readonly composeHashes?: readonly string[];
  readonly osImages?: readonly string[];
  readonly kmsRoots?: readonly string[];
  readonly devices?: readonly string[];
  readonly mrAggregated?: readonly string[];
  readonly platforms?: readonly string[];
  readonly gcpProjects?: readonly (string | number)[];
  readonly minimumTcbEvaluationNumber?: number;
  readonly gpus?: number;
  /** Has no effect, since every verdict is strict. Verifiers before dstack-node 0.8 need it. */
  readonly strict?: boolean;
  /** TCB statuses and advisories. */
  readonly accept?: readonly string[];
}

const KEYS = [
  'appId',
  'composeHashes',
  'osImages',
  'kmsRoots',
  'gpus',
  'strict',
  'accept',
  'devices',
  'mrAggregated',
  'minimumTcbEvaluationNumber',
  'platforms',
  'gcpProjects',
];

/**
 * Reads an `expect.json`, for `JudgeOptions.expected`. An unknown key is an error: it would be a check that is not made.
 * @param file bytes, text or parsed JSON
 * @throws VerifyInputError
 */
export function parseExpectFile(file: Uint8Array | string | object, name = 'expect.json'): ExpectFile {
  const invalid = (reason: string): Error => new VerifyInputError('INPUT_UNREADABLE', `${name} ${reason}`);
  // A program that reads a file as text keeps its byte order mark.
  const given = typeof file === 'string' ? file.replace(/^\uFEFF/, '') : file;
  const json = typeof given === 'string' || isBytes(given) ? readOrThrow(() => readJson(given), invalid) : given;
  if (!isJsonObject(json) || json['version'] !== 1)
    throw invalid('must be an object with "version": 1, like the expect.json of `dstack init`');
  const { version: _version, ...expected } = withInherited(json, KEYS);
  const unknown = Object.keys(expected).find((key) => !KEYS.includes(key));
  if (unknown !== undefined) throw invalid(`has the key ${unknown.slice(0, 64)}, which is none of ${KEYS.join(', ')}`);
  if (!('composeHashes' in expected || 'osImages' in expected))
    throw invalid('names no code: it needs composeHashes, or osImages for a Nitro Enclave');
  // The owner knows its firmware. Anything else is for each verifier to accept.
  const waiver = readExpected(expected, name).accept.find((one) => !isStatus(one) && !isAdvisory(one));
  if (waiver !== undefined) throw invalid(`accepts ${waiver}, but a file may accept only TCB statuses and advisories`);
  return expected;
}
