// The Device Serial Number of a PCIe card (PCI Express Base Specification, section 7.9.3). The host reads the same number.
import { open } from 'node:fs/promises';
import { join } from 'node:path';

const FIRST_CAPABILITY = 0x100;
const SERIAL_NUMBER = 0x0003;
/** The extended configuration space has room for no more, so a longer list is a loop. */
const MAX_CAPABILITIES = 960;

/**
 * Gives the number as `lspci` prints it; "" if the card has none, or if this process may not read that far.
 * @param busId as NVML gives it, such as `00000000:1B:00.0`
 */
export async function pciSerialNumber(pciDevices: string, busId: string): Promise<string> {
  const name = busId.toLowerCase().replace(/^0{1,4}(?=[0-9a-f]{4,}:)/, '');
  await using config = await open(join(pciDevices, name, 'config')).catch(() => null);
  // Each read is a trap to the host, so only the list's headers are read.
  const read = async (position: number, length: number): Promise<Buffer | null> => {
    const result = await config?.read({ buffer: Buffer.alloc(length), position }).catch(() => null);
    return result?.bytesRead === length ? result.buffer : null;
  };
  for (let [at, count] = [FIRST_CAPABILITY, 0]; at >= FIRST_CAPABILITY && count < MAX_CAPABILITIES; count++) {
    const header = (await read(at, 4))?.readUInt32LE() ?? 0;
    if ((header & 0xffff) === SERIAL_NUMBER)
      return (await read(at + 4, 8))?.toString('hex').match(/../g)?.toReversed().join('-') ?? '';
    at = header === 0xffff_ffff ? 0 : (header >>> 20) & 0xffc;
  }
  return '';
}
