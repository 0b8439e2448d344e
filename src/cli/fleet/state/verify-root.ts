// Verifies the evidence of a KMS on the workstation, with the trust settings of the fleet's own KMSs.
import { unverifiedAppInfo } from '../../../attestation/evidence/measurements.js';
import { assignRoots, readRoot } from '../../../attestation/roots/given-roots.js';
import { judgeAnswer } from '../../../attestation/verdict/judge-answer.js';
import type { AnswerOptions } from '../../../attestation/verdict/request.js';
import { isUndecided } from '../../../attestation/verdict/summary.js';
import type { EvidenceVerdict } from '../../../attestation/verdict/verdict.js';
import { decodeAttestation } from '../../../attestation/wire/decode.js';
import type { KmsConfig } from '../../../kms/config/kms-config.js';
import { trustsSimulatedHardware } from '../../../kms/config/trusted-hardware.js';
import { chosen } from '../../../daemon/config/weak-choices.js';
import { OWN_VIEW } from '../../../kms/self/own-evidence.js';
import { MAX_ROOT_BYTES } from '../../../lib/encoding/file-sizes.js';
import { hex, readHex } from '../../../lib/encoding/hex.js';
import { DstackError, messageChain } from '../../../lib/errors/base.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { readInput } from '../../command-io.js';
import { terminalIo } from '../../terminal-io.js';
import { imagesOf } from '../../verify/options.js';
import { type OsImage, osImageOf } from '../../verify/os-image.js';
import { sourcesOf } from '../../collateral/sources.js';
import type { FleetFile } from '../../shared/fleet-file/fleet-file.js';
import { namedPath } from '../../shared/fleet-folder/named-files.js';

/** Public root keys with the evidence of the machine that made them; hex. */
export interface AttestedRoot {
  readonly ca_pubkey: string;
  readonly k256_pubkey: string;
  readonly attestation: string;
}

const REFUSAL = 'the root keys are not verified';

/**
 * Demands a strict verdict that a machine with one of these measurements made these keys. Trust anchors, collateral and
 * accepted firmware are those of the fleet's KMSs.
 * @throws CommandError REFUSED, or UNAVAILABLE if a vendor's service does not answer
 */
export async function verifyRoot(fleet: FleetFile, root: AttestedRoot, measurements: readonly string[]): Promise<void> {
  if (measurements.length === 0) throw new CommandError('REFUSED', `${REFUSAL}: no measurement of a KMS is known`);
  const verdict = await judgeRootEvidence(fleet, root, measurements).catch((error: unknown) => {
    throw error instanceof DstackError ? new CommandError('REFUSED', `${REFUSAL}: ${messageChain(error)}`) : error;
  });
  if (verdict.accepted) return;
  const text = `${REFUSAL}: ${messageChain(verdict.refusal)}`;
  if (isUndecided(verdict))
    throw new CommandError('UNAVAILABLE', `${text}. If a vendor's service gave no answer, repeat this command`);
  throw new CommandError('REFUSED', text);
}

/** Finds the device and the OS image in a KMS's evidence. @throws CommandError REFUSED */
export async function deviceAndImageOf(
  { config }: FleetFile,
  evidence: Uint8Array,
): Promise<Record<'device' | 'osImage', string>> {
  const { verdict, confirmed } = await judgeAnswer(evidence, await trustOptionsOf(config));
  if (!confirmed?.appInfo)
    throw new CommandError(
      'REFUSED',
      `the evidence of a replica could not be verified, so its device is not known: ${messageChain(verdict.refusal)}`,
    );
  return { device: hex(confirmed.appInfo.deviceId), osImage: hex(confirmed.appInfo.osImageHash) };
}

/** Judges the root's evidence as `dstack verify --strict` would, and demands one of these measurements. */
async function judgeRootEvidence(
  fleet: FleetFile,
  root: AttestedRoot,
  mrAggregated: readonly string[],
): Promise<EvidenceVerdict> {
  const { image, nitroTpmKeyRelease } = fleet.config;
  // The expected compose hash and OS image may be taken from the unverified evidence, since the demanded measurement
  // covers both. They cannot come from a record, since an adopted machine's record lacks them.
  const { composeHash, osImageHash } = unverifiedAppInfo(decodeAttestation(readHex(root.attestation)), OWN_VIEW);
  const { files, isForDevelopment } = await imageFiles(fleet, hex(osImageHash));
  const known = { knownMeasurements: image.knownMeasurements, gcpPcr0: image.gcpFirmware };
  const waivers = chosen({ simulated: trustsSimulatedHardware(fleet.config), 'nitro-tpm': nitroTpmKeyRelease });
  const answer = JSON.stringify(root, ['ca_pubkey', 'k256_pubkey', 'attestation']);
  const { verdict } = await judgeAnswer(Buffer.from(answer), {
    ...(await trustOptionsOf(fleet.config)),
    images: { ...(await imagesOf(known, files, terminalIo())), isForDevelopment },
    expected: { mrAggregated, composeHash, osImageHash },
    strict: true,
    accept: ['root-keys', ...waivers],
  });
  return verdict;
}

/** The trust anchors, collateral sources and accepted firmware of a KMS's configuration, as options of a verdict. */
async function trustOptionsOf({ attestation, appraisal }: KmsConfig): Promise<AnswerOptions> {
  const io = terminalIo();
  const at = new Date();
  const paths = Object.values(attestation.rootCa).flatMap((path) => path || []);
  const roots = await Promise.all(paths.map((path) => readInput(path, io, MAX_ROOT_BYTES)));
  const explicit = assignRoots(roots.map((file, index) => readRoot(file, String(paths[index]))));
  const { collateralFile: collateral } = attestation;
  return {
    at,
    roots,
    sources: await sourcesOf({ collateral, online: collateral === null ? attestation : null }, { explicit, at }, io),
    sevSnpTcbRequirements: attestation.sevSnpTcbRequirements ?? undefined,
    tcb: appraisal,
  };
}

/**
 * Finds the OS image with this hash among the folders that fleet.toml names, and otherwise returns only its hash.
 * Evidence from before upstream dstack 0.6 does not describe its OS image, so its verification needs the image's files.
 */
async function imageFiles({ directory, replicas }: FleetFile, hash: string): Promise<OsImage> {
  for (const folder of new Set(replicas.flatMap(({ shape }) => shape.os_image ?? []))) {
    // A folder that cannot be read is skipped. That is safe, since the verdict refuses an image that it cannot check.
    const image = await osImageOf(namedPath(directory, folder), null).catch(() => null);
    if (image?.hash === hash) return image;
  }
  return osImageOf(hash, null);
}
