// Guests that booted the small image, and carry its measurement document in their VM configuration.
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { createFixtureEvidence } from '../../../src/simulator/fixture-platform.ts';
import { createDevelopmentSnp } from '../../../src/simulator/snp/snp-platform.ts';
import { bootedMachine } from '../attestation/booted-machine.ts';
import { clock, SEED, testApp } from '../development-kms.ts';
import { unhex, vector, vectorJson } from '../vectors.ts';
import { hashOf, SMALL_IMAGE } from './small-image.ts';

const SNP_MEASUREMENT_OFFSET = 0x90;
const shape = { os_image_hash: hashOf(SMALL_IMAGE), cpu_count: 2, memory_size: 2 ** 31, qemu_version: '8.2.2' };
const base64 = (file: string): string => Buffer.from(vector(`images/image/${file}`)).toString('base64');
const documentOf = (tee: 'tdx' | 'snp'): object => ({
  measurement: base64(`measurement.${tee}.cbor`),
  checksum_file: base64('sha256sum.txt'),
});

/**
 * @param image the small image, perhaps with other metadata
 * @param measured what the machine measured in place of the honest values
 */
export function tdxLiteGuest(
  image = SMALL_IMAGE,
  measured: { readonly tables?: Uint8Array; readonly kernel?: Uint8Array } = {},
): EvidenceSource {
  const fields = vmConfigFields(JSON.stringify(shape));
  const acpi = { ...acpiDigests(machineShapeOf(fields)), ...measured };
  const booted = { ...parseTdxImage(vector('images/image/measurement.tdx.cbor')), ...measured };
  const document = {
    ...documentOf('tdx'),
    checksum_file: Buffer.from(image['sha256sum.txt'] ?? []).toString('base64'),
  };
  return bootedMachine({
    app: testApp('small image'),
    registers: tdxRegisters(booted, tdxMachineOf(fields), acpi),
    eventLog: (['loader', 'rsdp', 'tables'] as const).map((name) => ({
      imr: 0,
      eventType: 10,
      digest: acpi[name],
      event: `acpi-${name}`,
      eventPayload: Buffer.from('ACPI DATA'),
      version: 1,
      preimage: null,
    })),
    vmConfig: { ...shape, os_image_hash: hashOf(image), tdx_attestation_variant: 'lite', tdx_measurement: document },
  });
}

/** Its launch digest is the one that upstream's verifier computes for two EPYC-v4 processors. */
export async function snpGuest(): Promise<EvidenceSource> {
  type Launch = { readonly measurement: string };
  const { measurement, ...machine } = vectorJson<{ snp_by_vcpus: [Launch, Launch] }>('images/image-expected.json')
    .snp_by_vcpus[1];
  const app = {
    ...testApp('small image'),
    instanceId: new Uint8Array(20).fill(1),
    keyProvider: { name: 'kms', id: '' } as const,
    storageFs: '',
  };
  const guest = createDevelopmentSnp({ seed: SEED, app, imageHash: unhex(shape.os_image_hash), vmConfig: null });
  const { wire, platform, stack } = await guest.attest(new Uint8Array(64));
  if (platform.kind !== 'sev-snp') throw new Error('not SEV-SNP');
  platform.report.set(unhex(measurement), SNP_MEASUREMENT_OFFSET);
  const config = JSON.stringify({
    ...shape,
    mr_config: platform.mrConfig,
    sev_snp_measurement: JSON.stringify({ ...documentOf('snp'), ...machine }),
  });
  const attestation = encodeAttestation({ wire, platform, stack: { ...stack, config } });
  return createFixtureEvidence({ attestation, patchReportData: true, seed: SEED, clock });
}
