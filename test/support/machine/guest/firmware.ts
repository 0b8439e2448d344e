// Leaves what the firmware of a guest leaves: its event logs, the machine's name and, on GCP, a vTPM with Google's keys.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { TdxEvent } from '../../../../src/attestation/evidence/attestation.js';
import { developmentBoot } from '../../../../src/simulator/tdx/tdx-boot-log.js';
import { firmwareLog, gcpBoot } from '../../native/fuse/firmware-log.js';
import { bootFirmware, provisionGcp } from '../../native/fuse/gcp-tpm.js';
import { readLaunch } from './launch.js';

const SHA384 = Buffer.of(0x0c, 0);

function write(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

const u32 = (...values: readonly number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);

/** notes/attestation.md section 2.1. */
function ccel(events: readonly TdxEvent[]): Buffer {
  const records = events.map(({ imr, eventType, digest, eventPayload }) =>
    Buffer.concat([u32(imr + 1, eventType, 1), SHA384, digest, u32(eventPayload.length), eventPayload]),
  );
  return Buffer.concat([firmwareLog([]), ...records, Buffer.alloc(64, 0xff)]);
}

const { platform, imageHash, measured, firmware, kernelImage } = readLaunch();
write('/sys/firmware/acpi/tables/data/CCEL', ccel(developmentBoot(Buffer.from(imageHash, 'hex'), measured).events));
write('/sys/class/dmi/id/product_name', platform === 'gcp-tdx' ? 'Google Compute Engine\n' : 'dstack\n');
if (platform === 'gcp-tdx') {
  await provisionGcp('/dev/tpmrm0', { ecc: true, rsa: false });
  const events = gcpBoot(firmware, kernelImage);
  write('/sys/kernel/security/tpm0/binary_bios_measurements', await bootFirmware('/dev/tpmrm0', events));
}
