import { z } from 'zod';
import { hexText } from '../../lib/config/values.ts';
import type { DuplicateKey } from '../../lib/encoding/json.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import { isGcpLaunch, type KnownImages, type Launch } from '../../attestation/appraisal/known-images.ts';
import { duplicateProblem, problemsOf } from '../../lib/config/json-problems.ts';
import type { Format, WatchedJsonFile } from '../../lib/config/watched-json-file.ts';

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
export type ImageParts = {
  /** By image hash, lower-case hex. A malformed entry is a text that describes the problem. */
  readonly images: ReadonlyMap<string, Launches | string> | null;
  /** True when registers for GCP may be among the malformed entries. */
  readonly gcp: { readonly mayLackEntries: boolean } | null;
};

const NOTHING: ImageParts = { images: null, gcp: null };
const GCP_IN_DOUBT = 'registers for GCP may be among the malformed entries, so no unlisted image passes on GCP';

/**
 * `{ "<os image hash>": [ { "mrtd", "rtmr0", "rtmr1", "rtmr2" }, { "measurement" } or { "pcr2", "rtmr1", "rtmr2" } ] }`,
 * the last with an optional `mrtd`. A malformed entry affects that image alone, unless it may hold
 * registers for GCP.
 */
export const IMAGES_FORMAT: Format<ImageParts> = {
  name: 'list of known images',
  nothing: NOTHING,
  understand(json, conflicts = []) {
    if (!isJsonObject(json)) return { parts: NOTHING, problems: ['must be an object'] };
    const images = new Map<string, Launches | string>();
    for (const [name, value] of Object.entries(json)) {
      const hash = plainHex(name);
      const known = images.get(hash) ?? [];
      const entry = imageEntry(name, hash, value);
      images.set(hash, typeof known === 'string' ? known : typeof entry === 'string' ? entry : [...known, ...entry]);
    }
    for (const key of conflicts) images.set(plainHex(String(key.path[0])), duplicateProblem(key));
    const problems = [...images.values()].filter((entry) => typeof entry === 'string');
    const malformed = Object.entries(json).filter(([name]) => typeof images.get(plainHex(name)) === 'string');
    const mayLackEntries = conflicts.some((key) => hidesUnnamedValue(key, json)) || !areHarmlessToGcp(malformed);
    return {
      parts: { images, gcp: { mayLackEntries } },
      problems: mayLackEntries ? [GCP_IN_DOUBT, ...problems] : problems,
    };
  },
  *lines({ images }) {
    for (const [hash, entry] of images ?? []) {
      yield hash;
      if (typeof entry !== 'string') for (const launch of entry) yield `${hash} ${Object.values(launch).join(' ')}`;
    }
  },
};

/**
 * Registers for GCP restrict an image that passes without them, so losing them to a mistake would open that image. Malformed
 * members are harmless only if they have no register at all, or clearly only those of other platforms.
 */
function areHarmlessToGcp(malformed: readonly (readonly [name: string, value: unknown])[]): boolean {
  const text = JSON.stringify(malformed).toLowerCase();
  const count = (pattern: RegExp): number => text.match(pattern)?.length ?? 0;
  if (count(/[0-9a-f]{90}/g) === 0) return true;
  const ofTdx = Math.max(count(/rtmr.?0/g), count(/"mrtd"/g));
  const ofSnp = count(/"measurement"/g);
  return ofTdx + ofSnp > 0 && count(/rtmr.?1/g) <= ofTdx && count(/pcr/g) === 0;
}

/** Only one value of a repeated member is known. The other matters unless it belongs to an image, or is a second comment. */
function hidesUnnamedValue({ path }: DuplicateKey, json: Readonly<Record<string, unknown>>): boolean {
  const name = String(path[0]);
  return !isHash(plainHex(name)) && typeof json[name] !== 'string';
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

  launchMeasurements(osImageHash: string, isForGcp = false): Launches {
    const { images, gcp } = this.#file.read();
    if (images === null || gcp === null) throw this.#file.problem;
    const entry = images.get(osImageHash) ?? [];
    if (typeof entry === 'string')
      throw new PolicyError('BACKEND_ANSWER_INVALID', `malformed entry of the list of known images: ${entry}`);
    if (isForGcp && gcp.mayLackEntries && !entry.some(isGcpLaunch))
      throw new PolicyError('BACKEND_ANSWER_INVALID', `the list of known images has mistakes: ${GCP_IN_DOUBT}`);
    return entry;
  }

  listsGcpImage(): boolean {
    const { images } = this.#file.read();
    if (images === null) throw this.#file.problem;
    return [...images.values()].some((entry) => typeof entry !== 'string' && entry.some(isGcpLaunch));
  }
}

/** Nothing registered: every trust domain is refused until the operator lists its image. */
export const NO_KNOWN_IMAGES: KnownImages = { launchMeasurements: () => [] };
