import { hex } from '../../lib/encoding/hex.ts';
import type { TdxEvent } from '../evidence/attestation.ts';
import { nitroImageHash } from '../evidence/measurements.ts';
import { checkNitroTpmLaunch } from '../launch/nitro-tpm-launch.ts';
import { notVerifiable, otherImage } from '../launch/refusals.ts';
import { checkSnpLaunch } from '../launch/snp-launch.ts';
import { checkTdxLaunch, type Unchecked } from '../launch/tdx-launch.ts';
import type { NsmDocument } from '../nitro/document.ts';
import type { SnpReport } from '../sev-snp/report.ts';
import type { TdReport } from '../tdx/quote.ts';
import { checkGcpImage, type GcpEvidence } from './gcp-image.ts';
import { type ImageRules, isTdxLaunch, type KnownImages, matchesTdxLaunch, type SnpLaunch } from './known-images.ts';
import type { ImageBasis, NamedImage } from './named-image.ts';

export interface CheckedImage {
  readonly basis: ImageBasis;
  /** The parts that were accepted without a check; usually none. */
  readonly unchecked: readonly Unchecked[];
}

/** The part of verified evidence that says what was booted. */
export type LaunchEvidence =
  | { readonly kind: 'tdx'; readonly report: TdReport; readonly eventLog: readonly TdxEvent[] }
  | ({ readonly kind: 'gcp-tdx' } & GcpEvidence)
  | { readonly kind: 'nitro-enclave' | 'aws-nitro-tpm'; readonly document: NsmDocument }
  | { readonly kind: 'sev-snp'; readonly report: SnpReport };

/**
 * Checks that a machine was launched from this OS image (notes/kms.md section 14).
 * On plain TDX and SEV-SNP, the launch measurements in the signed report must be those registered for the image, or, if
 * none are, those computed from its documents in the VM configuration or from its files.
 * On GCP, the vTPM must have measured known firmware, and then only the kernel that the image's hash or document names.
 * The registers that are listed for the image must match too.
 * On a NitroTPM, the boot PCRs must be those in the image's own document.
 * On a Nitro Enclave, the hash is computed from the measurements.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH, or naming the measurement that differs;
 *   VerificationError VM_CONFIG_MALFORMED, TPM_PCR_MISSING, SNP_HOST_DATA_MISMATCH; PolicyError when the list or the
 *   files of the image cannot be had
 */
export async function checkImage(launch: LaunchEvidence, image: NamedImage, rules: ImageRules): Promise<CheckedImage> {
  if (image.hash === '') throw notVerifiable('the evidence names no os_image_hash');
  switch (launch.kind) {
    case 'tdx':
      return { basis: 'tee', unchecked: await matchTdx(launch, image, rules) };
    case 'gcp-tdx':
      return { basis: await checkGcpImage(launch, image, rules), unchecked: [] };
    case 'nitro-enclave':
      matchNitro(launch.document, image.hash);
      return { basis: 'tee', unchecked: [] };
    case 'aws-nitro-tpm':
      checkNitroTpmLaunch(launch.document, image);
      return { basis: 'nitro-tpm', unchecked: [] };
    case 'sev-snp':
      matchSnp(launch.report, image, rules.known);
      return { basis: 'tee', unchecked: [] };
  }
}

async function matchTdx(
  { report, eventLog }: Extract<LaunchEvidence, { kind: 'tdx' }>,
  image: NamedImage,
  rules: ImageRules,
): Promise<readonly Unchecked[]> {
  const launches = rules.known.launchMeasurements(image.hash).filter(isTdxLaunch);
  if (launches.length === 0) return checkTdxLaunch(report, eventLog, image, rules);
  if (!launches.some((launch) => matchesTdxLaunch(report, launch))) throw notListed(image);
  return [];
}

function matchSnp(report: SnpReport, image: NamedImage, known: KnownImages): void {
  const launches = known
    .launchMeasurements(image.hash)
    .filter((launch): launch is SnpLaunch => 'measurement' in launch);
  if (launches.length === 0) return checkSnpLaunch(report, image);
  const measurement = hex(report.measurement);
  if (!launches.some((launch) => launch.measurement === measurement)) throw notListed(image);
}

function notListed({ hash }: NamedImage): Error {
  return otherImage(`launch measurements are not those registered for image ${hash}`);
}

function matchNitro(document: NsmDocument, hash: string): void {
  const measured = hex(nitroImageHash(document));
  if (measured !== hash) throw otherImage(`the enclave image is ${measured}, not ${hash}`);
}
