// The image check on GCP (spec/platforms.md section 3). Google's vTPM measures the kernel image, but not all that selects
// code. The TDX registers cover more, and can be compared only where an operator has listed them.
import { sha256 } from '../../lib/crypto/sha256.ts';
import { equalBytes, isAllZero } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { TpmEvent } from '../evidence/attestation.ts';
import { gcpUkiDigest } from '../launch/gcp-kernel.ts';
import { notVerifiable, otherImage } from '../launch/refusals.ts';
import type { TdReport } from '../tdx/quote.ts';
import { quotedPcr, replayPcr } from '../tpm/pcrs.ts';
import type { VerifiedTpmQuote } from '../tpm/verify.ts';
import {
  type GcpLaunch,
  type ImageRules,
  isGcpLaunch,
  isTdxLaunch,
  type Launch,
  matchesTdxLaunch,
} from './known-images.ts';
import type { ImageBasis, NamedImage } from './named-image.ts';

export interface GcpEvidence {
  readonly report: Pick<TdReport, 'mrTd' | 'rtmrs'>;
  readonly tpm: Pick<VerifiedTpmQuote, 'pcrs' | 'eventLog'>;
}

const FIRMWARE_PCR = 0;
const BOOT_PCR = 2;
/** Separator, partition table, kernel image, and the kernel inside it. Stubs from systemd 258 on omit the last. */
const MAX_BOOT_EVENTS = 4;
const SEPARATOR = new Uint8Array(4);
const NO_KERNEL_EVENT = 'the firmware log has no event of a kernel image';
/** docs/spec/platforms.md section 3.4. */
const MEASURED_ELSEWHERE =
  'PCR 2 has only the separator, as under firmware that measures the kernel image into PCR 4. No setting accepts such firmware';

/** @throws as `checkImage` */
export async function checkGcpImage(evidence: GcpEvidence, image: NamedImage, rules: ImageRules): Promise<ImageBasis> {
  // Firmware comes first: only what it measures truthfully says anything about what came after it.
  assertFirmware(evidence, rules.gcpFirmware);
  const ukiDigest = hex(gcpUkiDigest(image.vmConfig, image.hash));
  assertKernelImage(evidence, ukiDigest, image);
  const listed = rules.known.launchMeasurements(image.hash, true);
  const matching = matchingLaunches(evidence, listed, image);
  if (matching.length > 0) return basisOf(evidence, matching);
  if (ukiDigest === image.hash) await assertMayBeKernelDigest(image, listed, rules);
  if (rules.requiresGcpRegisters === true)
    throw notVerifiable(`no registers for GCP are listed for image ${image.hash}`);
  return 'gcp-vtpm';
}

/**
 * The SHA-256 Authenticode digest of the unified kernel image that the firmware started (notes/attestation.md section 2.5).
 * @param eventLog must replay to the quoted value of PCR 2
 * @throws AppraisalError if the firmware loaded anything else, which could replace the image's code
 */
export function measuredUki(eventLog: readonly TpmEvent[]): Uint8Array {
  const events = eventLog.filter(({ pcrIndex }) => pcrIndex === BOOT_PCR);
  const [first, _partitionTable, uki] = events;
  if (first === undefined || uki === undefined) throw notVerifiable(NO_KERNEL_EVENT);
  if (!equalBytes(first.digest, sha256(SEPARATOR)))
    throw otherImage(
      'PCR 2 does not start with the separator: other code, such as a driver, ran before the kernel image',
    );
  if (events.length > MAX_BOOT_EVENTS)
    throw otherImage(
      `PCR 2 has ${events.length} events, and an image makes at most ${MAX_BOOT_EVENTS}: the machine loaded more than its kernel image, such as an add-on`,
    );
  return uki.digest;
}

function assertFirmware({ tpm }: GcpEvidence, known: readonly string[]): void {
  const firmware = hex(quotedPcr(tpm.pcrs, FIRMWARE_PCR));
  const isMeasuredElsewhere = hasOnlySeparator(tpm.pcrs.get(BOOT_PCR));
  if (!known.includes(firmware)) {
    const cause = isMeasuredElsewhere ? `. ${MEASURED_ELSEWHERE}` : '';
    throw otherImage(`PCR 0 is of firmware that is not known: ${firmware}${cause}`);
  }
  if (isMeasuredElsewhere) throw notVerifiable(`${NO_KERNEL_EVENT}. ${MEASURED_ELSEWHERE}`);
}

/** dstack does not quote PCR 4, so this is all that the vTPM says about such firmware. */
function hasOnlySeparator(pcr: Uint8Array | undefined): boolean {
  return pcr !== undefined && equalBytes(pcr, replayPcr([{ pcrIndex: BOOT_PCR, digest: sha256(SEPARATOR) }]));
}

function assertKernelImage({ tpm }: GcpEvidence, expected: string, { hash }: NamedImage): void {
  const measured = hex(measuredUki(tpm.eventLog));
  if (measured === expected) return;
  throw otherImage(
    expected === hash
      ? `the kernel image measured is ${measured}, not ${hash}, and the VM configuration has no gcp_measurement`
      : `the kernel image measured is not that of image ${hash}: expected=${expected}, measured=${measured}`,
  );
}

/**
 * If the image has entries for GCP, one of them must match. An entry for plain TDX need not match, since one image can serve
 * both platforms. If it does match, it covers every boot register of the trust domain.
 */
function matchingLaunches(evidence: GcpEvidence, listed: readonly Launch[], { hash }: NamedImage): readonly Launch[] {
  const ofGcp = withSharedFirmware(listed.filter(isGcpLaunch));
  if (ofGcp.length === 0)
    return listed.filter(isTdxLaunch).filter((launch) => matchesTdxLaunch(evidence.report, launch));
  const matching = ofGcp.filter((launch) => differingRegisters(evidence, launch).length === 0);
  if (matching.length > 0) return matching;
  const [fewest = []] = ofGcp
    .map((launch) => differingRegisters(evidence, launch))
    .toSorted((a, b) => a.length - b.length);
  throw otherImage(
    `launch measurements are not those registered for image ${hash}: they differ in ${fewest.join(', ')}`,
  );
}

/**
 * A disk has one entry for each way to leave boot services. An `mrtd` on one of them holds for the other too, since other
 * firmware could simply show the RTMR1 of the entry that has none.
 */
function withSharedFirmware(launches: readonly GcpLaunch[]): readonly GcpLaunch[] {
  const pinned = launches.filter(({ mrtd }) => mrtd !== undefined);
  return launches.flatMap((launch) => {
    if (launch.mrtd !== undefined) return launch;
    const { pcr2, rtmr1, rtmr2 } = launch;
    const twins = pinned.filter((other) => other.pcr2 === pcr2 && other.rtmr2 === rtmr2 && other.rtmr1 !== rtmr1);
    return twins.length === 0 ? launch : twins.map((twin) => ({ ...twin, rtmr1 }));
  });
}

function differingRegisters({ report, tpm }: GcpEvidence, launch: GcpLaunch): readonly string[] {
  const differing: string[] = [];
  if (launch.mrtd !== undefined && launch.mrtd !== hex(report.mrTd)) differing.push('mrtd');
  if (launch.pcr2 !== hex(quotedPcr(tpm.pcrs, BOOT_PCR))) differing.push('pcr2');
  if (launch.rtmr1 !== hex(report.rtmrs[1])) differing.push('rtmr1');
  if (launch.rtmr2 !== hex(report.rtmrs[2])) differing.push('rtmr2');
  return differing;
}

function basisOf({ report }: GcpEvidence, matching: readonly Launch[]): ImageBasis {
  // Stubs before systemd 256 leave RTMR2 empty, whatever the command line is.
  if (isAllZero(report.rtmrs[2])) return 'gcp-vtpm';
  const hasFirmware = matching.some((launch) => 'mrtd' in launch && launch.mrtd !== undefined);
  return hasFirmware ? 'gcp-tee' : 'gcp-vtpm-and-rtmrs';
}

/** No kernel has the hash of another platform's image as its digest, so only a forged log can show that. */
async function assertMayBeKernelDigest(
  { hash, composeHash }: NamedImage,
  listed: readonly Launch[],
  rules: ImageRules,
): Promise<void> {
  const isListedForOthers = listed.length > 0 || rules.insecureAnyAcpiTables.has(hash);
  const isOfEnclave = hash === composeHash;
  if (isListedForOthers || isOfEnclave || (await rules.isNoKernelDigest?.(hash)) === true)
    throw otherImage(
      `${hash} is known as an image of another platform, so it is not the digest of a kernel image on GCP`,
    );
}
