// Verifies that a known KMS has made a root.
import { unverifiedAppInfo } from '../../../attestation/evidence/measurements.ts';
import { PLATFORMS } from '../../../attestation/tee-variant.ts';
import { judgeAnswer } from '../../../attestation/verdict/judge-answer.ts';
import { isUndecided } from '../../../attestation/verdict/summary.ts';
import type { EvidenceVerdict } from '../../../attestation/verdict/verdict.ts';
import { decodeAttestation } from '../../../attestation/wire/decode.ts';
import { OWN_VIEW } from '../../../kms/self/own-evidence.ts';
import { hex, readHex } from '../../../lib/encoding/hex.ts';
import { DstackError, messageChain } from '../../../lib/errors/base.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { terminalIo } from '../../terminal-io.ts';
import { imagesOf, type OsImage, osImageOf } from './os-image.ts';
import { type Trust, verdictOptionsOf } from './trust.ts';

/** Public root keys with the evidence of the machine that made them; hex. */
export interface AttestedRoot {
  readonly ca_pubkey: string;
  readonly k256_pubkey: string;
  readonly attestation: string;
}

export const NOT_VERIFIED = 'the root keys are not verified';

/**
 * Demands a verdict that a machine with one of these measurements made these keys.
 * @throws CommandError REFUSED, or UNAVAILABLE if a vendor's service does not answer
 */
export async function verifyRoot(trust: Trust, root: AttestedRoot, measurements: readonly string[]): Promise<void> {
  if (measurements.length === 0) throw new CommandError('REFUSED', `${NOT_VERIFIED}: no measurement of a KMS is known`);
  const verdict = await judgeRootEvidence(trust, root, measurements).catch((error: unknown) => {
    throw error instanceof DstackError ? new CommandError('REFUSED', `${NOT_VERIFIED}: ${messageChain(error)}`) : error;
  });
  if (verdict.accepted) return;
  const text = `${NOT_VERIFIED}: ${messageChain(verdict.refusal)}`;
  if (isUndecided(verdict))
    throw new CommandError('UNAVAILABLE', `${text}. If a vendor's service gave no answer, repeat this command`);
  throw new CommandError('REFUSED', text);
}

/** Judges the root's evidence as `dstack verify` would, and demands one of these measurements. */
async function judgeRootEvidence(
  trust: Trust,
  root: AttestedRoot,
  mrAggregated: readonly string[],
): Promise<EvidenceVerdict> {
  // The expected compose hash and OS image may be taken from the unverified evidence, since the demanded measurement
  // covers both. They cannot come from a record, since an adopted machine's record lacks them.
  const { composeHash, osImageHash } = unverifiedAppInfo(decodeAttestation(readHex(root.attestation)), OWN_VIEW);
  const { files, isForDevelopment } = await imageFiles(trust, hex(osImageHash));
  // A measurement fits only one platform. On GCP, a machine in anybody's project might show it.
  const { gcpProjects } = trust;
  const places =
    gcpProjects.length > 0
      ? { platforms: PLATFORMS, gcpProjects }
      : { platforms: PLATFORMS.filter((platform) => platform !== 'gcp-tdx') };
  const answer = JSON.stringify(root, ['ca_pubkey', 'k256_pubkey', 'attestation']);
  const { verdict } = await judgeAnswer(Buffer.from(answer), {
    ...(await verdictOptionsOf(trust)),
    images: { ...(await imagesOf(trust, files, terminalIo())), isForDevelopment },
    expected: { mrAggregated, composeHash, osImageHash, ...places },
    accept: ['root-keys', ...trust.accept],
  });
  return verdict;
}

/**
 * Finds the OS image with this hash among the folders, and otherwise at its URL. Evidence from before upstream dstack
 * 0.6 does not describe its OS image, so its verification needs the image's files.
 */
async function imageFiles({ imageFolders, imageUrl = null }: Trust, hash: string): Promise<OsImage> {
  for (const folder of imageFolders) {
    // A folder that cannot be read is skipped. That is safe, since the verdict refuses an image that it cannot check.
    const image = await osImageOf(folder, null).catch(() => null);
    if (image?.hash === hash) return image;
  }
  return osImageOf(hash, imageUrl);
}
