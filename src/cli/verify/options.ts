import { type ImageRules, NO_KNOWN_IMAGES } from '../../attestation/appraisal/known-images.js';
import { readGcpProject } from '../../attestation/platform-rules.js';
import { PLATFORMS } from '../../attestation/tee-variant.js';
import type { Expected } from '../../attestation/verdict/options.js';
import { MAX_JSON_BYTES } from '../../lib/encoding/file-sizes.js';
import { sha256 } from '../../lib/crypto/sha256.js';
import { readEnum } from '../../lib/encoding/enum.js';
import { readHex } from '../../lib/encoding/hex.js';
import { readJson } from '../../lib/encoding/json.js';
import { VerifyInputError } from '../../lib/errors/verify-input-error.js';
import { IMAGES_FORMAT } from '../../verifier/images/known-images-file.js';
import { type CommandIo, readContent, readInput, readOption } from '../command-io.js';

/** Options that say what the evidence should be of; null or absent for one that was not given. */
export interface ExpectedOptions {
  readonly appId?: string | null;
  /** File whose hash the compose hash must be. */
  readonly compose?: string | null;
  readonly osImage?: string | null;
  readonly device?: readonly string[];
  readonly measurement?: readonly string[];
  readonly platform?: readonly string[];
  readonly gcpProject?: readonly string[];
  readonly minTcbEvaluation?: string;
  /** Hex, zero-padded to 64 bytes. */
  readonly reportData: string | null;
}

/** @throws VerifyInputError naming the option */
export function expectedOf(
  {
    appId = null,
    osImage = null,
    reportData,
    device = [],
    measurement = [],
    platform = [],
    gcpProject = [],
    minTcbEvaluation,
  }: ExpectedOptions,
  compose: Uint8Array | null,
): Expected {
  if (minTcbEvaluation !== undefined && !/^\d{1,9}$/.test(minTcbEvaluation))
    throw new VerifyInputError('USAGE', '--min-tcb-evaluation must be a whole number, such as 20');
  const platforms = platform.map((name) => readOption('--platform', () => readEnum(name, PLATFORMS)));
  const gcpProjects = gcpProject.map((number) => readOption('--gcp-project', () => readGcpProject(number)));
  return {
    ...(reportData === null ? {} : { reportData: hexOption('--report-data', reportData, 1, 64) }),
    ...(appId === null ? {} : { appId: hexOption('--app-id', appId, 20) }),
    ...(compose === null ? {} : { composeHash: sha256(compose) }),
    ...(osImage === null ? {} : { osImageHash: hexOption('--os-image', osImage, 32) }),
    ...(device.length === 0 ? {} : { devices: device.map((id) => hexOption('--device', id, 32)) }),
    ...(measurement.length === 0 ? {} : { mrAggregated: measurement.map((mr) => hexOption('--measurement', mr, 32)) }),
    ...(platforms.length === 0 ? {} : { platforms }),
    ...(gcpProjects.length === 0 ? {} : { gcpProjects }),
    ...(minTcbEvaluation === undefined ? {} : { minimumTcbEvaluationNumber: Number(minTcbEvaluation) }),
  };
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
  const firmware = gcpPcr0.map((pcr) => Buffer.from(hexOption('--gcp-pcr0', pcr, 32)).toString('hex'));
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

/** White space is ignored, since `xxd -p` wraps its lines. @throws VerifyInputError USAGE */
export function hexOption(name: string, text: string, least: number, most = least): Uint8Array {
  return readOption(name, () => readHex(text.replaceAll(/\s/g, ''), least, most));
}

function parseJson(file: Uint8Array, path: string): unknown {
  return readContent(path, () => readJson(file));
}
