// Event logs as firmware writes them (TCG PC Client Platform Firmware Profile, section 10.2).
import { developmentBoot } from '../../../src/simulator/tdx/tdx-boot-log.ts';

export const u16 = (value: number): Uint8Array => Uint8Array.of(value & 0xff, value >> 8);
export const u32 = (value: number): Uint8Array => Uint8Array.of(...u16(value & 0xffff), ...u16(value >>> 16));

/** A log that consists of the mandatory first record and the given ones. */
export function firmwareLog(...records: Uint8Array[]): Uint8Array {
  const specId = Buffer.from('Spec ID Event03\0');
  return Uint8Array.from(Buffer.concat([u32(0), u32(3), new Uint8Array(20), u32(specId.length), specId, ...records]));
}

export function record(
  register: number,
  type: number,
  digests: readonly (readonly [algorithm: number, digest: Uint8Array])[],
  payload: Uint8Array = new Uint8Array(),
): Uint8Array {
  const banks = digests.flatMap(([algorithm, digest]) => [u16(algorithm), digest]);
  return Buffer.concat([u32(register), u32(type), u32(digests.length), ...banks, u32(payload.length), payload]);
}

export const TDX_BOOT = developmentBoot(new Uint8Array(32));

/** The ACPI CCEL table of `TDX_BOOT`: 64 KiB, padded with 0xff. Register 0 is MRTD, so RTMR0 is 1. */
export function ccelTable(): Uint8Array {
  const sha384 = 0x000c;
  const records = TDX_BOOT.events.map(({ imr, eventType, digest, eventPayload }) =>
    record(imr + 1, eventType, [[sha384, digest]], eventPayload),
  );
  const table = new Uint8Array(65_536).fill(0xff);
  table.set(firmwareLog(...records));
  return table;
}
