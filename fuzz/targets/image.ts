import { machineShapeOf } from '../../src/attestation/launch/acpi/shape.ts';
import { acpiTables } from '../../src/attestation/launch/acpi/tables.ts';
import { readTdxFirmware } from '../../src/attestation/launch/image-files/firmware.ts';
import { kernelDigest } from '../../src/attestation/launch/image-files/kernel.ts';
import { gcpUkiDigest } from '../../src/attestation/launch/gcp-kernel.ts';
import { parseAwsMeasurement } from '../../src/attestation/launch/nitro-tpm-launch.ts';
import { sha384 } from '../../src/attestation/launch/sha384.ts';
import { snpLaunchDigest } from '../../src/attestation/launch/snp-digest.ts';
import { parseSnpImage, parseSnpMeasurement } from '../../src/attestation/launch/snp-document.ts';
import { parseFirmwareMemory, tdHob } from '../../src/attestation/launch/td-hob.ts';
import { parseTdxImage, tdxImageOf } from '../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../src/attestation/launch/tdx-registers.ts';
import { vmConfigFields } from '../../src/attestation/evidence/vm-config.ts';
import { mutateJson } from '../engine/codec-mutator.ts';
import { anyOf, textOf } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set([
  'ACPI_TABLES_NOT_COMPUTABLE',
  'IMAGE_NOT_VERIFIABLE',
  'IMAGE_HASH_MISMATCH',
  'VM_CONFIG_MALFORMED',
]);
const acpi = { loader: sha384(), rsdp: sha384(), tables: sha384() };
const machine = { vcpus: 1, signature: 0x80_0f12, features: 1 };

/** Documents, firmware and kernels of OS images, and VM configurations with documents. What is accepted can be measured. */
export const target: Target = {
  maxLength: 1 << 15,
  refusals,
  dictionary: ['"tdx_measurement":{}', '"qemu_version":"9.1.0"', '"memory_size":2147483648', 'td_hob', 'version'].map(
    (text) => Buffer.from(text),
  ),
  mutators: [mutateJson],
  run: (input) => {
    const text = textOf(input);
    const hash = (): string => String(vmConfigFields(text).value('os_image_hash'));
    anyOf(refusals, [
      () => {
        const { memory } = parseTdxImage(input);
        check(tdHob(memory, 2 ** 32).length <= 56 + 48 * (2 * 64 + 2), 'the list of memory resources is bounded');
      },
      () => void tdHob(parseFirmwareMemory(input), 2 ** 31),
      () => check(snpLaunchDigest(parseSnpImage(input), machine).length === 48, 'an image has a launch digest'),
      () => {
        const fields = vmConfigFields(text);
        const { mrtd, rtmr0 } = tdxRegisters(tdxImageOf(fields, hash()), tdxMachineOf(fields), acpi);
        check(mrtd.length === 48 && rtmr0.length === 48, 'an image has registers');
      },
      () => void parseSnpMeasurement(vmConfigFields(text).string('sev_snp_measurement'), hash()),
      () => check(parseAwsMeasurement(input).length === 32, 'an image has a boot PCR digest'),
      () => void gcpUkiDigest(text, hash()),
      () => check(readTdxFirmware(input).mrtd.singlePass.length === 48, 'firmware has an MRTD'),
      () => void kernelDigest(input, { initrdSize: 4096, memorySize: 2 ** 32 }),
      () => {
        const shape = machineShapeOf(vmConfigFields(text));
        // Every processor has its own code; more of them find nothing new and take time.
        const { bytes } = acpiTables({ ...shape, cpus: Math.min(shape.cpus, 4) });
        check(bytes.length < 2 ** 15, 'the ACPI tables are bounded');
      },
    ]);
  },
};
