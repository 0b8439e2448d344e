import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { hex } from '../../lib/encoding/hex.ts';
import type { JsonFields } from '../../lib/encoding/json-fields.ts';
import { DstackError } from '../../lib/errors/base.ts';
import { withContext } from '../../lib/errors/with-context.ts';
import { isAcpiData } from '../event-log/ccel.ts';
import type { TdxEvent } from '../evidence/attestation.ts';
import { vmConfigFields } from '../evidence/vm-config.ts';
import type { TdReport } from '../tdx/quote.ts';
import { machineShapeOf } from './acpi/shape.ts';
import { acpiDigests } from './acpi/tables.ts';
import { assertMeasured, notVerifiable, QuoteWithoutTpm, UnknownDocumentVersion } from './refusals.ts';
import { type TdxImage, tdxImageOf } from './tdx-document.ts';
import { SPLIT_FROM } from './td-hob.ts';
import {
  type AcpiDigests,
  kernelRegister,
  measuredKernel,
  type TdxMachine,
  tdxMachineOf,
  tdxRegisters,
} from './tdx-registers.ts';

const WITHOUT_TPM =
  'on GCP the vTPM measures the image, and the response of GetQuote lacks its quote: use the response of Attest or Info';
const TWO_GIB = 0x8000_0000;
/** Launches that passed by their documents alone, by `launchKey`. Machines of one image and shape all have the same. */
const passed = new BoundedMap<{ readonly vmConfig: string }>({ capacity: 64, maxKeyLength: 1024 });
/** Characters. A configuration with the documents of an image has a few thousand. */
const MAX_KEPT_CONFIG = 16 * 1024;

/** Port: OS images by their files, for machines that bring no measurements of theirs. */
export interface ImageSource {
  /**
   * What an image measures on machines of `memorySize` bytes.
   * @param osImageHash 32 bytes, lower-case hex
   * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH; PolicyError BACKEND_UNAVAILABLE
   */
  tdxImage(osImageHash: string, memorySize: number): Promise<TdxImage>;
}

export interface TdxLaunchRules {
  /** null for none: machines must then bring the measurements of their image. */
  readonly files: ImageSource | null;
  /** Images whose machines may have any ACPI tables, by hash in lower-case hex. */
  readonly insecureAnyAcpiTables: ReadonlySet<string>;
}

/** A part of the launch that was accepted without a check, because the operator wants it so. */
export type Unchecked = 'acpi-tables';

/**
 * Checks that a TDX guest was launched from an OS image: computes MRTD and RTMR0 to RTMR2 and compares them with the
 * quote. What the image measures is in documents of the VM configuration (notes/image-measurement.md section 2.2), or
 * computed from its files (section 3). The host wrote the configuration; with anything wrong in it the registers
 * differ. ACPI tables contain code that the guest runs, so they must be those that QEMU makes for the shape of the
 * machine (notes/acpi-tables.md section 5).
 * @param hash 32 bytes, lower-case hex
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE, IMAGE_HASH_MISMATCH, MRTD_MISMATCH, RTMR0_MISMATCH, RTMR1_MISMATCH,
 *   RTMR2_MISMATCH, ACPI_TABLES_MISMATCH, ACPI_TABLES_NOT_COMPUTABLE; VerificationError VM_CONFIG_MALFORMED; what
 *   `files` throws
 */
export async function checkTdxLaunch(
  report: TdReport,
  eventLog: readonly TdxEvent[],
  image: { readonly hash: string; readonly vmConfig: string },
  rules: TdxLaunchRules,
): Promise<readonly Unchecked[]> {
  const { hash, vmConfig } = image;
  const key = launchKey(report, eventLog, hash);
  if (passed.get(key)?.vmConfig === vmConfig) return [];
  const { files } = rules;
  let readsFiles = false;
  const watched = files && {
    tdxImage(osImageHash: string, memorySize: number): Promise<TdxImage> {
      readsFiles = true;
      return files.tdxImage(osImageHash, memorySize);
    },
  };
  const unchecked = await compareLaunch(report, eventLog, image, { ...rules, files: watched });
  // Other callers have other rules, so a result that needed a rule is not kept.
  if (!readsFiles && unchecked.length === 0 && vmConfig.length <= MAX_KEPT_CONFIG) passed.set(key, { vmConfig });
  return unchecked;
}

/** All that `compareLaunch` reads, beside the VM configuration and the rules. */
function launchKey({ mrTd, rtmrs }: TdReport, eventLog: readonly TdxEvent[], hash: string): string {
  const tables = eventLog.filter(isAcpiData).map(({ event, digest }) => [event, hex(digest)]);
  return JSON.stringify([hash, hex(mrTd), rtmrs.slice(0, 3).map(hex), tables]);
}

async function compareLaunch(
  report: TdReport,
  eventLog: readonly TdxEvent[],
  { hash, vmConfig }: { readonly hash: string; readonly vmConfig: string },
  { files, insecureAnyAcpiTables }: TdxLaunchRules,
): Promise<readonly Unchecked[]> {
  const fields = vmConfigFields(vmConfig);
  const variant = variantOf(fields);
  const image = await imageOf(fields, hash, files);
  const logged = loggedAcpiDigests(eventLog, variant);
  const machine = tdxMachineOf(fields);
  if (files === null && dependsOnMemory(image, machine))
    throw notVerifiable(`memory_size is ${machine.memorySize}, but must be ${TWO_GIB} or at least ${SPLIT_FROM}`);
  const expected = tdxRegisters(image, machine, logged ?? acpiDigests(machineShapeOf(fields)));
  const [rtmr0, rtmr1, rtmr2] = report.rtmrs;
  assertMeasured('MRTD_MISMATCH', 'MRTD', expected.mrtd, report.mrTd);
  assertMeasured('RTMR0_MISMATCH', 'RTMR0', expected.rtmr0, rtmr0);
  // Only now is it known how much memory the machine has, so nobody makes this process measure a kernel for every size.
  await checkKernel(rtmr1, { hash, image, files }, machine);
  assertMeasured('RTMR2_MISMATCH', 'RTMR2', expected.rtmr2, rtmr2);
  // RTMR0 has matched, so the log's ACPI digests are genuine.
  return logged === null ? [] : uncheckedTables(fields, logged, insecureAnyAcpiTables.has(hash));
}

/** From the document of the image; from its files if there is none, or one of an unknown version. */
async function imageOf(vmConfig: JsonFields, hash: string, files: ImageSource | null): Promise<TdxImage> {
  const isDescribed = variantOf(vmConfig) === 'lite' || (vmConfig.value('tdx_measurement') ?? null) !== null;
  if (!isDescribed && (vmConfig.value('gcp_measurement') ?? null) !== null)
    throw new QuoteWithoutTpm('IMAGE_NOT_VERIFIABLE', WITHOUT_TPM);
  if (!isDescribed && files !== null) return files.tdxImage(hash, SPLIT_FROM);
  try {
    return tdxImageOf(vmConfig, hash);
  } catch (error) {
    if (!(error instanceof UnknownDocumentVersion)) throw error;
    return fromFiles(files, hash, SPLIT_FROM, error.message);
  }
}

/** @param reason why the document is not enough */
async function fromFiles(
  files: ImageSource | null,
  hash: string,
  memorySize: number,
  reason: string,
): Promise<TdxImage> {
  const needed = `${reason}, so the files of the image are needed`;
  if (files === null) throw notVerifiable(needed);
  try {
    return await files.tdxImage(hash, memorySize);
  } catch (error) {
    throw withContext(error, needed);
  }
}

/** QEMU writes the address of the initrd into the kernel. It is the same at 2 GiB and from SPLIT_FROM on. */
function dependsOnMemory({ isKernelNormalized = false }: TdxImage, { memorySize, patchesKernel }: TdxMachine): boolean {
  return !isKernelNormalized && patchesKernel && memorySize !== TWO_GIB && memorySize < SPLIT_FROM;
}

async function checkKernel(
  rtmr1: Uint8Array,
  { hash, image, files }: { readonly hash: string; readonly image: TdxImage; readonly files: ImageSource | null },
  machine: TdxMachine,
): Promise<void> {
  let measured = image;
  if (dependsOnMemory(image, machine)) {
    measured = await fromFiles(files, hash, machine.memorySize, `memory_size is ${machine.memorySize}`);
  } else if (!machine.patchesKernel && image.isKernelNormalized !== true) {
    // The version of QEMU is only the host's word, and the patched kernel is that of the image too.
    if (equalBytes(kernelRegister(image.kernel), rtmr1)) return;
    const reason = 'QEMU 10.2 and later boots the kernel unpatched, and the document has no digest of that';
    if (image.unpatchedKernel === undefined) measured = await fromFiles(files, hash, SPLIT_FROM, reason);
  }
  assertMeasured('RTMR1_MISMATCH', 'RTMR1', kernelRegister(measuredKernel(measured, machine)), rtmr1);
}

/** @throws AppraisalError ACPI_TABLES_MISMATCH, and as `machineShapeOf`, unless the machine may have any tables */
function uncheckedTables(vmConfig: JsonFields, logged: AcpiDigests, mayBeAny: boolean): readonly Unchecked[] {
  try {
    const expected = acpiDigests(machineShapeOf(vmConfig));
    for (const file of ['loader', 'rsdp', 'tables'] as const)
      assertMeasured('ACPI_TABLES_MISMATCH', `acpi-${file}`, expected[file], logged[file]);
    return [];
  } catch (error) {
    if (mayBeAny && error instanceof DstackError) return ['acpi-tables'];
    throw error;
  }
}

function variantOf(vmConfig: JsonFields): 'lite' | 'legacy' {
  const variant = vmConfig.optionalString('tdx_attestation_variant') ?? 'legacy';
  if (variant !== 'lite' && variant !== 'legacy')
    throw vmConfig.refusal('tdx_attestation_variant', 'is neither lite nor legacy');
  return variant;
}

/**
 * The digests of the ACPI tables in the log; null for machines of variant legacy whose log has none. Their names decide,
 * not their order. Guests before dstack 0.6 do not name them; the firmware measures them in this order.
 */
function loggedAcpiDigests(eventLog: readonly TdxEvent[], variant: 'lite' | 'legacy'): AcpiDigests | null {
  const events = eventLog.filter(isAcpiData);
  if (variant === 'legacy' && !events.some(({ digest }) => digest.length > 0)) return null;
  if (events.length !== 3) throw notVerifiable(`the event log has ${events.length} events with ACPI tables, not 3`);
  const isNamed = variant === 'lite' || events.some(({ event }) => event !== '');
  const digest = (name: string, place: number): Uint8Array => {
    const found = isNamed ? events.find(({ event }) => event === name) : events[place];
    if (found?.digest.length !== 48) throw notVerifiable(`the event log has no digest of ${name}`);
    return found.digest;
  };
  return { loader: digest('acpi-loader', 0), rsdp: digest('acpi-rsdp', 1), tables: digest('acpi-tables', 2) };
}
