import { z } from 'zod';
import { hexText } from '../../lib/config/values.js';
import { isJsonObject } from '../../lib/encoding/json-fields.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import type { KnownImages, Launch } from '../../attestation/appraisal/known-images.js';
import { duplicateProblem, problemsOf } from '../../lib/config/json-problems.js';
import type { Format, WatchedJsonFile } from '../../lib/config/watched-json-file.js';

const plainHex = (text: string): string => text.toLowerCase().replace(/^0x/, '');
const isHash = (text: string): boolean => /^[0-9a-f]{64}$/.test(text);
const register = hexText(48);
const tdxLaunch = z.strictObject({ mrtd: register, rtmr0: register, rtmr1: register, rtmr2: register });
const snpLaunch = z.strictObject({ measurement: register });
const gcpLaunch = z.strictObject({
  pcr2: hexText(32),
  rtmr1: register,
  rtmr2: register,
  mrtd: register.exactOptional(),
});
const SHAPES =
  'must have, in hex, either mrtd and rtmr0 to rtmr2 (TDX), or measurement (SEV-SNP), or pcr2, rtmr1, rtmr2 and optionally mrtd (GCP)';
const launches = z.array(z.union([tdxLaunch, snpLaunch, gcpLaunch], { error: SHAPES })).max(1024);

type Launches = readonly Launch[];
/** By image hash, lower-case hex. A malformed entry is a text that describes the problem. */
export type ImageParts = { readonly images: ReadonlyMap<string, Launches | string> | null };

/**
 * `{ "<os image hash>": [ { "mrtd", "rtmr0", "rtmr1", "rtmr2" }, { "measurement" } or { "pcr2", "rtmr1", "rtmr2" } ] }`,
 * the last with an optional `mrtd`. A malformed entry affects that image alone, if it names one.
 */
export const IMAGES_FORMAT: Format<ImageParts> = {
  name: 'list of known images',
  nothing: { images: null },
  understand(json, conflicts = []) {
    if (!isJsonObject(json)) return { parts: { images: null }, problems: ['must be an object'] };
    const stray = Object.entries(json).filter(([name, value]) => !isHash(plainHex(name)) && hasGcpRegisters(value));
    if (stray.length > 0) return { parts: { images: null }, problems: stray.map(([name]) => strayProblem(name)) };
    const images = new Map<string, Launches | string>();
    for (const [name, value] of Object.entries(json)) {
      const hash = plainHex(name);
      const known = images.get(hash) ?? [];
      const entry = imageEntry(name, hash, value);
      images.set(hash, typeof known === 'string' ? known : typeof entry === 'string' ? entry : [...known, ...entry]);
    }
    for (const key of conflicts) images.set(plainHex(String(key.path[0])), duplicateProblem(key));
    return { parts: { images }, problems: [...images.values()].filter((entry) => typeof entry === 'string') };
  },
  *lines({ images }) {
    for (const [hash, entry] of images ?? []) {
      yield hash;
      if (typeof entry !== 'string') for (const launch of entry) yield `${hash} ${Object.values(launch).join(' ')}`;
    }
  },
};

/** Registers for GCP restrict an image that passes without them. If that image is unknown, no other part can be trusted. */
function hasGcpRegisters(value: unknown): boolean {
  return JSON.stringify(value).includes('"pcr2":');
}

function strayProblem(name: string): string {
  const advice = name === 'known_measurements' ? '. Save only the content of this member' : '';
  return `${name}: has registers for GCP, so it must be named by the 32 bytes of hex of their image${advice}`;
}

function imageEntry(name: string, hash: string, value: unknown): Launches | string {
  if (!isHash(hash)) return `${name}: must be named by 32 bytes of hex`;
  const result = launches.safeParse(value);
  return result.success ? result.data : problemsOf(result.error, name).join('; ');
}

/** Launch measurements from a file, read again whenever it changes. */
export class KnownImagesFile implements KnownImages {
  readonly #file: WatchedJsonFile<ImageParts>;

  constructor(file: WatchedJsonFile<ImageParts>) {
    this.#file = file;
  }

  launchMeasurements(osImageHash: string): Launches {
    const { images } = this.#file.read();
    if (images === null) throw this.#file.problem;
    const entry = images.get(osImageHash) ?? [];
    if (typeof entry === 'string')
      throw new PolicyError('BACKEND_ANSWER_INVALID', `malformed entry of the list of known images: ${entry}`);
    return entry;
  }
}

/** Nothing registered: every trust domain is refused until the operator lists its image. */
export const NO_KNOWN_IMAGES: KnownImages = { launchMeasurements: () => [] };
