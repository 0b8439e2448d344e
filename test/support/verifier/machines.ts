// Machines of the test seed, and their evidence as the Verifier service gets it.
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { type DevelopmentPlatform, imageOf, MACHINE_KINDS } from '../../../src/cli/dev/platforms.ts';
import { REPORT_DATA_TAG, taggedReportData } from '../../../src/lib/crypto/report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { createMachine } from '../../../src/simulator/machines.ts';
import { bootedMachine } from '../attestation/booted-machine.ts';
import { clock, IMAGE, SEED, testApp } from '../development-kms.ts';
import { vector } from '../vectors.ts';

export const APP = testApp('verified by the service');
export const CHALLENGE = 'c4'.repeat(32);

/** Its attestation over `CHALLENGE`, hex. */
export async function attestationOf(machine: EvidenceSource): Promise<string> {
  const reportData = taggedReportData(REPORT_DATA_TAG.appData, Buffer.from(CHALLENGE, 'hex'));
  return hex(encodeAttestation(await machine.attest(reportData)));
}

/** A machine whose evidence describes its image. */
export function machineOn(platform: DevelopmentPlatform): {
  readonly machine: EvidenceSource;
  readonly osImageHash: string;
  readonly composeHash: string;
} {
  const imageDocument = platform === 'tdx' || platform === 'sev-snp' ? 4 : undefined;
  const { vmConfig, osImageHash, composeHash } = imageOf({ platform, image: IMAGE, imageDocument });
  const { evidence } = createMachine(MACHINE_KINDS[platform].machine, {
    ...APP,
    instanceId: Buffer.alloc(20, 0x10),
    seed: SEED,
    clock,
    imageHash: Buffer.from(String(vmConfig['os_image_hash']), 'hex'),
    vmConfig: JSON.stringify(vmConfig),
    keyProvider: { name: 'none', id: '' },
    eventVersion: 1,
  });
  return { machine: evidence, osImageHash, composeHash: composeHash ?? hex(APP.composeHash) };
}

/** A TDX machine as of dstack 0.5, which booted the small image, names this one, and brings no measurements. */
export function legacyMachine(osImageHash: string): EvidenceSource {
  const vmConfig = { os_image_hash: osImageHash, cpu_count: 2, memory_size: 2 ** 32, qemu_version: '9.2.1' };
  const fields = vmConfigFields(JSON.stringify(vmConfig));
  const image = parseTdxImage(vector('images/image/measurement.tdx.cbor'));
  const registers = tdxRegisters(image, tdxMachineOf(fields), acpiDigests(machineShapeOf(fields)));
  return bootedMachine({ app: APP, registers, vmConfig });
}
