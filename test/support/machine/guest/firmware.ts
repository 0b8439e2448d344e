// Leaves what the firmware of a guest leaves: its event logs, the machine's name and, on GCP, a vTPM with Google's keys.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { developmentBoot } from '../../../../src/simulator/tdx/tdx-boot-log.ts';
import { ccel, gcpBoot } from '../../native/fuse/firmware-log.ts';
import { bootFirmware, provisionGcp } from '../../native/fuse/gcp-tpm.ts';
import { readLaunch } from './launch.ts';

function write(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

const { platform, imageHash, measured, firmware, kernelImage } = readLaunch();
write('/sys/firmware/acpi/tables/data/CCEL', ccel(developmentBoot(Buffer.from(imageHash, 'hex'), measured).events));
write('/sys/class/dmi/id/product_name', platform === 'gcp-tdx' ? 'Google Compute Engine\n' : 'dstack\n');
if (platform === 'gcp-tdx') {
  await provisionGcp('/dev/tpmrm0', { ecc: true, rsa: false });
  const events = gcpBoot(firmware, kernelImage);
  write('/sys/kernel/security/tpm0/binary_bios_measurements', await bootFirmware('/dev/tpmrm0', events));
}
