import { checkImage, type LaunchEvidence } from '../attestation/appraisal/image.ts';
import { isTdxLaunch } from '../attestation/appraisal/known-images.ts';
import type { ImageBasis, NamedImage } from '../attestation/appraisal/named-image.ts';
import type { Inspection } from '../attestation/verdict/inspect.ts';
import type { Refusal } from '../attestation/verdict/verdict.ts';
import { hex } from '../lib/encoding/hex.ts';
import { AppraisalError } from '../lib/errors/appraisal-error.ts';
import { CollateralError } from '../lib/errors/collateral-error.ts';
import { VerificationError } from '../lib/errors/verification-error.ts';
import { VerifyInputError } from '../lib/errors/verify-input-error.ts';
import type { ImageMetadata } from './images/fetch-image.ts';
import { imageRulesFor, inspectFor, type Judge } from './judge.ts';

/** A verdict as upstream's `dstack-verifier` reaches it: no expectations, but the image that the evidence names. */
export interface UpstreamVerdict {
  readonly evidence: Inspection;
  /** The first reason against the evidence or its image; null when both are valid. */
  readonly refusal: Refusal | null;
  /** null unless the evidence is valid. */
  readonly image: VerifiedImage | null;
}

interface VerifiedImage {
  readonly basis: ImageBasis;
  /** True when the ACPI tables were computed and are those that the firmware measured. */
  readonly hasVerifiedAcpiTables: boolean;
  /** null when the files of the image are not at hand. */
  readonly files: ImageMetadata | null;
}

/** @throws VerifyInputError */
export async function upstreamVerdict(sender: string, bytes: Uint8Array, judge: Judge): Promise<UpstreamVerdict> {
  const evidence = demandingRevocationList(await inspectFor(sender, bytes, judge));
  const { refusal, confirmed } = evidence;
  if (refusal !== null || confirmed === null) return { evidence, refusal, image: null };
  const { appInfo, launch, vmConfig } = confirmed;
  if (appInfo === null || launch === null)
    throw new VerifyInputError('INPUT_UNREADABLE', 'this is neither an attestation nor a TDX quote with its event log');
  try {
    const named = { hash: hex(appInfo.osImageHash), vmConfig, composeHash: hex(appInfo.composeHash) };
    const image = await verifyImage(sender, launch, named, judge);
    return { evidence, refusal: null, image };
  } catch (error) {
    if (error instanceof VerificationError || error instanceof AppraisalError || error instanceof CollateralError)
      return { evidence, refusal: error, image: null };
    throw error;
  }
}

/** Callers of this route decide by one field, and can accept nothing by name. A simulated vendor publishes no list. */
export function demandingRevocationList(evidence: Inspection): Inspection {
  if (evidence.refusal !== null || evidence.simulated || evidence.claims['revocation'] !== 'not checked')
    return evidence;
  const refusal = new CollateralError('COLLATERAL_UNAVAILABLE', 'no current revocation list of AMD is available');
  return { ...evidence, refusal };
}

/** By the rules of `Verify`, none of which is relaxed here. */
async function verifyImage(
  sender: string,
  launch: LaunchEvidence,
  named: NamedImage,
  judge: Judge,
): Promise<VerifiedImage> {
  const { hash } = named;
  // One reading of the list serves the check and the question of how the check was made.
  const listed = judge.references.known.launchMeasurements(hash, launch.kind === 'gcp-tdx');
  const { basis } = await checkImage(launch, named, {
    ...imageRulesFor(sender, judge),
    known: { launchMeasurements: () => listed },
  });
  const isComputed = launch.kind === 'tdx' && !listed.some(isTdxLaunch);
  return { basis, hasVerifiedAcpiTables: isComputed, files: await metadataOf(hash, isComputed, sender, judge) };
}

/** Callers refuse development images by `os_image_is_dev`. So the image is fetched even if the host has described it. */
async function metadataOf(
  hash: string,
  mayFetch: boolean,
  sender: string,
  { images }: Judge,
): Promise<ImageMetadata | null> {
  try {
    return (await images.metadataAtHand(hash)) ?? (mayFetch ? await images.fetchMetadata(hash, sender) : null);
  } catch (error) {
    const isUnavailable =
      error instanceof CollateralError || (error instanceof AppraisalError && error.code !== 'IMAGE_HASH_MISMATCH');
    if (isUnavailable) return null;
    throw error;
  }
}
