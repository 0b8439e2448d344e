import { hex } from '../../lib/encoding/hex.js';
import { ukiEvent } from '../event-log/uki-event.js';
import type { TdxEvent } from '../evidence/attestation.js';
import { nitroImageHash } from '../evidence/measurements.js';
import { gcpUkiDigest } from '../launch/gcp-kernel.js';
import { checkNitroTpmLaunch } from '../launch/nitro-tpm-launch.js';
import { notVerifiable, otherImage } from '../launch/refusals.js';
import { checkSnpLaunch } from '../launch/snp-launch.js';
import { checkTdxLaunch, type Unchecked } from '../launch/tdx-launch.js';
import type { NsmDocument } from '../nitro/document.js';
import type { SnpReport } from '../sev-snp/report.js';
import type { TdReport } from '../tdx/quote.js';
import { quotedPcr } from '../tpm/pcrs.js';
import type { VerifiedTpmQuote } from '../tpm/verify.js';
import type { ImageRules, KnownImages, SnpLaunch, TdxLaunch } from './known-images.js';

/** An OS image that evidence names, or is expected to be of. */
export interface NamedImage {
  /** 32 bytes, lower-case hex, or "". */
  readonly hash: string;
  /** The VM configuration in use, JSON; it may hold documents about the image. */
  readonly vmConfig: string;
}

/** The part of verified evidence that says what was booted. */
export type LaunchEvidence =
  | { readonly kind: 'tdx'; readonly report: TdReport; readonly eventLog: readonly TdxEvent[] }
  | { readonly kind: 'gcp-tdx'; readonly tpm: VerifiedTpmQuote }
  | { readonly kind: 'nitro-enclave' | 'aws-nitro-tpm'; readonly document: NsmDocument }
  | { readonly kind: 'sev-snp'; readonly report: SnpReport };

/**
 * Checks that a machine was launched from this OS image (notes/kms.md section 14).
 * On plain TDX and SEV-SNP, the launch measurements in the signed report must be those registered for the image, or, if
 * none are, those computed from its documents in the VM configuration or from its files.
 * On GCP, the vTPM must have measured known firmware, and then the kernel that the image's hash or document names.
 * On a NitroTPM, the boot PCRs must be those in the image's own document.
 * On a Nitro Enclave, the hash is computed from the measurements.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH, or naming the measurement that differs;
 *   VerificationError VM_CONFIG_MALFORMED, TPM_PCR_MISSING, SNP_HOST_DATA_MISMATCH; PolicyError when the list or the
 *   files of the image cannot be had
 * @returns what was accepted without a check; usually nothing
 */
export async function checkImage(
  launch: LaunchEvidence,
  image: NamedImage,
  rules: ImageRules,
): Promise<readonly Unchecked[]> {
  if (image.hash === '') throw notVerifiable('the evidence names no os_image_hash');
  switch (launch.kind) {
    case 'tdx':
      return matchTdx(launch, image, rules);
    case 'gcp-tdx':
      // On GCP the vTPM measures the image, so the registers of the trust domain do not identify it.
      matchGcp(launch.tpm, image, rules.gcpFirmware);
      break;
    case 'nitro-enclave':
      matchNitro(launch.document, image.hash);
      break;
    case 'aws-nitro-tpm':
      checkNitroTpmLaunch(launch.document, image);
      break;
    case 'sev-snp':
      matchSnp(launch.report, image, rules.known);
      break;
  }
  return [];
}

async function matchTdx(
  { report, eventLog }: Extract<LaunchEvidence, { kind: 'tdx' }>,
  image: NamedImage,
  rules: ImageRules,
): Promise<readonly Unchecked[]> {
  const launches = rules.known.launchMeasurements(image.hash).filter((launch): launch is TdxLaunch => 'mrtd' in launch);
  if (launches.length === 0) return checkTdxLaunch(report, eventLog, image, rules);
  const [rtmr0, rtmr1, rtmr2] = report.rtmrs.map(hex);
  const mrtd = hex(report.mrTd);
  const isListed = launches.some(
    (launch) => launch.mrtd === mrtd && launch.rtmr0 === rtmr0 && launch.rtmr1 === rtmr1 && launch.rtmr2 === rtmr2,
  );
  if (!isListed) throw notListed(image);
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

/** Firmware first: only what it measures truthfully says anything about what came after it. */
function matchGcp(
  { pcrs, eventLog }: VerifiedTpmQuote,
  { hash, vmConfig }: NamedImage,
  gcpFirmware: readonly string[],
): void {
  const firmware = hex(quotedPcr(pcrs, 0));
  if (!gcpFirmware.includes(firmware)) throw otherImage(`PCR 0 is of firmware that is not known: ${firmware}`);
  const expected = hex(gcpUkiDigest(vmConfig, hash));
  const measured = ukiEvent(eventLog);
  if (measured === null) throw notVerifiable('the firmware log has no event of a kernel image');
  if (hex(measured) === expected) return;
  throw otherImage(
    expected === hash
      ? `the kernel image measured is ${hex(measured)}, not ${hash}, and the VM configuration has no gcp_measurement`
      : `the kernel image measured is not that of image ${hash}: expected=${expected}, measured=${hex(measured)}`,
  );
}
