import { readGcpProject } from '../../attestation/platform-rules.ts';
import { PLATFORMS } from '../../attestation/tee-variant.ts';
import type { Expected } from '../../attestation/verdict/options.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { readEnum } from '../../lib/encoding/enum.ts';
import { readHex } from '../../lib/encoding/hex.ts';
import { VerifyInputError } from '../../lib/errors/verify-input-error.ts';
import { readOption } from '../command-io.ts';

/** Options that say what the evidence should be of; null or absent for one that was not given. */
export interface ExpectedOptions {
  readonly appId?: string | null;
  /** File whose hash the compose hash must be. */
  readonly compose?: string | null;
  readonly osImage?: string | null;
  readonly kmsRoot?: readonly string[];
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
    kmsRoot = [],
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
    ...(kmsRoot.length === 0 ? {} : { kmsRoots: kmsRoot.map((root) => hexOption('--kms-root', root, 91)) }),
    ...(device.length === 0 ? {} : { devices: device.map((id) => hexOption('--device', id, 32)) }),
    ...(measurement.length === 0 ? {} : { mrAggregated: measurement.map((mr) => hexOption('--measurement', mr, 32)) }),
    ...(platforms.length === 0 ? {} : { platforms }),
    ...(gcpProjects.length === 0 ? {} : { gcpProjects }),
    ...(minTcbEvaluation === undefined ? {} : { minimumTcbEvaluationNumber: Number(minTcbEvaluation) }),
  };
}

/** White space is ignored, since `xxd -p` wraps its lines. @throws VerifyInputError USAGE */
export function hexOption(name: string, text: string, least: number, most = least): Uint8Array {
  return readOption(name, () => readHex(text.replaceAll(/\s/g, ''), least, most));
}
