// The library's functions for collateral and measurements, with their arguments checked.
import { MAX_JSON_BYTES } from '../../lib/encoding/file-sizes.ts';
import { readHex, hex } from '../../lib/encoding/hex.ts';
import { readJson } from '../../lib/encoding/json.ts';
import { decodeText } from '../../lib/encoding/text.ts';
import { readOrThrow } from '../../lib/errors/format-error.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import {
  type ImageRules,
  knownImages as rulesOf,
  type Launch,
  type SnpLaunch,
  type TdxLaunch,
} from '../appraisal/known-images.ts';
import type { GpuAnswers } from '../gpu/options.ts';
import { type Fetch, type PublicServices, publicServices as lookUpAt } from '../public-services.ts';
import { recordedSources as sourcesIn, type Sources } from '../sources.ts';
import type { Input } from '../verdict/options.ts';
import { bytesOf, checkKeys, isRecord, kindOf, usage } from './arguments.ts';

const unreadable = (message: string): Error => new VerifyInputError('INPUT_UNREADABLE', message);

const readAs = <T>(name: string, read: () => T): T => readOrThrow(read, (reason) => unreadable(`${name} ${reason}`));

/**
 * Reads a file of collateral: one set as QuoteCollateralV3 JSON, or the recording of `dstack collateral fetch`.
 * @throws CollateralError COLLATERAL_ANSWER_INVALID for any other text; VerifyInputError
 */
export function recordedSources(file: Input): Sources & { readonly gpus: GpuAnswers } {
  if (typeof file === 'string') return sourcesIn(file);
  const bytes = bytesOf(file, 'the collateral');
  return sourcesIn(readAs('the collateral', () => decodeText(bytes)));
}

const SERVICES = [
  'pccsUrl',
  'amdKdsUrl',
  'certificateHosts',
  'gpus',
  'nvidiaServiceKey',
] as const satisfies readonly (keyof PublicServices)[];

/**
 * Looks everything up when it is needed, with the `fetch` given, and keeps nothing. Each verification makes up to six
 * requests, of GPUs some more: a program that verifies often should keep collateral itself.
 */
export function publicServices(fetch: Fetch, services: PublicServices = {}): Sources & { readonly gpus: GpuAnswers } {
  if (typeof fetch !== 'function') throw usage(`publicServices needs fetch, but was given ${kindOf(fetch)}`);
  checkKeys(services as unknown, 'publicServices', { demanding: [], others: SERVICES });
  return lookUpAt(fetch, services);
}

/**
 * @param file launch measurements by image hash, as for `--known-measurements`
 * @throws VerifyInputError
 */
export function knownImages(file: Readonly<Record<string, readonly (TdxLaunch | SnpLaunch)[]>> | Input): ImageRules {
  const bytes = bytesOf(file, 'the known images');
  if (bytes.length > MAX_JSON_BYTES)
    throw unreadable(`the list of known images is larger than ${MAX_JSON_BYTES} bytes`);
  const json = readAs('the list of known images', () => readJson(bytes));
  if (!isRecord(json))
    throw unreadable('the list of known images must be an object, with a member for each image hash');
  const images: Record<string, readonly Launch[]> = {};
  for (const [name, launches] of Object.entries(json)) {
    const place = `known image ${name.slice(0, 66)}`;
    const hash = hexOf(name, 32, `the name of ${place}`);
    if (!Array.isArray(launches)) throw unreadable(`${place} must be a list of measurements`);
    images[hash] = [...(images[hash] ?? []), ...launches.map((launch: unknown) => launchOf(launch, place))];
  }
  return rulesOf(images);
}

const GCP_REGISTERS = ['pcr2', 'rtmr1', 'rtmr2', 'mrtd'];

function launchOf(launch: unknown, place: string): Launch {
  const register = (name: string): string => hexOf(isRecord(launch) ? launch[name] : null, 48, `${name} of ${place}`);
  if (isRecord(launch) && 'pcr2' in launch) {
    // A misspelt `mrtd` would be a check that is not made.
    const unknown = Object.keys(launch).find((key) => !GCP_REGISTERS.includes(key));
    if (unknown !== undefined)
      throw unreadable(`${place} has ${unknown.slice(0, 64)}, which is none of ${GCP_REGISTERS.join(', ')}`);
    const ofDisk = {
      pcr2: hexOf(launch['pcr2'], 32, `pcr2 of ${place}`),
      rtmr1: register('rtmr1'),
      rtmr2: register('rtmr2'),
    };
    return 'mrtd' in launch ? { ...ofDisk, mrtd: register('mrtd') } : ofDisk;
  }
  return isRecord(launch) && 'measurement' in launch
    ? { measurement: register('measurement') }
    : { mrtd: register('mrtd'), rtmr0: register('rtmr0'), rtmr1: register('rtmr1'), rtmr2: register('rtmr2') };
}

function hexOf(value: unknown, length: number, place: string): string {
  if (typeof value !== 'string') throw unreadable(`${place} must be ${length} bytes of hex`);
  return hex(readAs(place, () => readHex(value, length)));
}
