import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ImageRules, NO_KNOWN_IMAGES } from '../../../attestation/appraisal/known-images.ts';
import { SPLIT_FROM } from '../../../attestation/launch/td-hob.ts';
import type { ImageSource } from '../../../attestation/launch/tdx-launch.ts';
import { MAX_JSON_BYTES } from '../../../lib/encoding/file-sizes.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { AppraisalError } from '../../../lib/errors/appraisal-error.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { VerifyInputError } from '../../../lib/errors/verify-input-error.ts';
import { type MeasuredImage, measureImage } from '../../../verifier/images/fetch-image.ts';
import { HASH_PLACEHOLDER } from '../../../verifier/images/image-cache.ts';
import { ImageFolder } from '../../../verifier/images/image-folder.ts';
import { IMAGES_FORMAT } from '../../../verifier/images/known-images-file.ts';
import { WrongFiles } from '../../../verifier/images/wrong-files.ts';
import { type CommandIo, readContent, readInput, readOption } from '../../command-io.ts';

/** The OS image that evidence is expected to be of. */
export interface OsImage {
  /** Hex; null for any image. */
  readonly hash: string | null;
  /** Its files; null when the evidence must come with its measurements. */
  readonly files: ImageSource | null;
  readonly isForDevelopment: (osImageHash: string) => Promise<boolean | null>;
}

const NO_FILES = { files: null, isForDevelopment: () => Promise.resolve(null) };

/**
 * @param image hash, or folder of the unpacked image
 * @param url where images are, with `{OS_IMAGE_HASH}`
 * @throws VerifyInputError
 */
export async function osImageOf(image: string | null, url: string | null): Promise<OsImage> {
  if (url !== null && !url.includes(HASH_PLACEHOLDER))
    throw new VerifyInputError('USAGE', `--image-url has no ${HASH_PLACEHOLDER} in it`);
  const isHash = image === null || /^(0x)?[0-9a-f]+$/i.test(image);
  if (isHash) return { hash: image, ...(url === null ? NO_FILES : downloadedImages(url)) };
  try {
    const folder = await ImageFolder.open(image);
    return { hash: folder.hash, files: folder, isForDevelopment: () => folder.isForDevelopment() };
  } catch (cause) {
    throw new VerifyInputError('INPUT_UNREADABLE', '--os-image is neither a hash nor the folder of an image', {
      cause,
    });
  }
}

function downloadedImages(url: string): Omit<OsImage, 'hash'> {
  const measured = new Map<string, Promise<MeasuredImage>>();
  const tdxImage = (hash: string, memorySize: number): Promise<MeasuredImage> => {
    const image = download(url, hash, memorySize);
    measured.set(hash, image);
    return image;
  };
  return {
    files: { tdxImage },
    isForDevelopment: async (hash) => (await (measured.get(hash) ?? tdxImage(hash, SPLIT_FROM))).isForDevelopment,
  };
}

/** No file is kept: who needs an image more than once unpacks it. */
async function download(url: string, osImageHash: string, memorySize: number): Promise<MeasuredImage> {
  const directory = await mkdtemp(join(tmpdir(), 'dstack-image-'));
  const job = { osImageHash, memorySize, folder: join(directory, osImageHash) };
  try {
    return await measureImage({ ...job, url: url.replaceAll(HASH_PLACEHOLDER, osImageHash) });
  } catch (cause) {
    if (cause instanceof AppraisalError && !(cause instanceof WrongFiles)) throw cause;
    throw new CommandError('UNAVAILABLE', `image ${osImageHash} cannot be had`, { cause });
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Reference values for OS images, by the names they have in the configuration of a KMS. */
export interface ImageOptions {
  /** File as `core.image.known_measurements`. */
  readonly knownMeasurements?: string | null;
  /** Hex as `core.image.gcp_pcr0`; none for Google's firmware. */
  readonly gcpPcr0?: readonly string[];
  /** Where images are, as `core.image.download_url`. */
  readonly imageUrl?: string | null;
}

/** @throws VerifyInputError */
export async function imagesOf(
  { knownMeasurements: path = null, gcpPcr0 = [] }: ImageOptions,
  files: ImageRules['files'],
  io: CommandIo,
): Promise<ImageRules> {
  const { parts, problems } = IMAGES_FORMAT.understand(
    path === null ? {} : parseJson(await readInput(path, io, MAX_JSON_BYTES), path),
  );
  if (problems.length > 0) throw new VerifyInputError('INPUT_UNREADABLE', `${path}: ${problems.join('; ')}`);
  const firmware = gcpPcr0.map((pcr) => hex(readOption('--gcp-pcr0', () => readHex(pcr.replaceAll(/\s/g, ''), 32))));
  return {
    ...NO_KNOWN_IMAGES,
    files,
    known: {
      launchMeasurements(hash) {
        const known = parts.images?.get(hash) ?? [];
        return typeof known === 'string' ? [] : known;
      },
    },
    ...(firmware.length === 0 ? {} : { gcpFirmware: firmware }),
  };
}

function parseJson(file: Uint8Array, path: string): unknown {
  return readContent(path, () => readJson(file));
}
