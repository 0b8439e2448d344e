import { createHash, sign } from 'node:crypto';
import { FIELD } from '../../attestation/gpu/report-fields.ts';
import { littleEndian } from '../../attestation/launch/little-endian.ts';
import type { SeededKey } from '../seeded-keys.ts';

export const DEVELOPMENT_DRIVER = '550.90.07';
export const DEVELOPMENT_VBIOS = '96.00.9F.00.01';
/** Its bytes in a report (notes/gpu-evidence.md section 2.4). */
const VBIOS_BYTES = Uint8Array.of(0x00, 0x9f, 0x00, 0x96, 0x01, 0, 0, 0);
const OFF = 0x55;
const BLOCKS = 64;

/** What development GPUs measure under an index of reference measurements, 48 bytes. */
export function developmentMeasurement(index: number): Uint8Array {
  return createHash('sha384').update(`development GPU measurement ${index}`).digest();
}

/** The report of an H100 over `nonce` (notes/gpu-evidence.md section 2). */
export function signGpuReport(key: SeededKey, nonce: Uint8Array, ownNonce: Uint8Array, fwid: Uint8Array): Uint8Array {
  const record = Buffer.concat(
    Array.from({ length: BLOCKS }, (_, index) =>
      Buffer.concat([Buffer.from([index + 1, 1, 0x33, 0, 1, 0x30, 0]), developmentMeasurement(index)]),
    ),
  );
  const text = (value: string): Uint8Array => Buffer.from(`${value}\0`, 'latin1');
  const opaque = Buffer.concat([
    field(FIELD.driverVersion, text(DEVELOPMENT_DRIVER)),
    field(FIELD.vbiosVersion, VBIOS_BYTES),
    field(FIELD.nvdecState, Uint8Array.of(OFF)),
    field(FIELD.chipSku, text('882')),
    field(FIELD.project, text('1010')),
    field(FIELD.projectSku, text('0200')),
    field(FIELD.fwid, fwid),
    field(FIELD.protectedPcie, Uint8Array.of(OFF)),
  ]);
  const signed = Buffer.concat([
    Buffer.from([0x11, 0xe0, 0x01, 0xff]),
    nonce,
    Buffer.from([0, 0x11, 0x60, 0, 0, BLOCKS]),
    littleEndian(record.length, 3),
    record,
    ownNonce,
    littleEndian(opaque.length, 2),
    opaque,
  ]);
  return Buffer.concat([signed, sign('sha384', signed, { key: key.privateKey, dsaEncoding: 'ieee-p1363' })]);
}

function field(id: number, value: Uint8Array): Uint8Array {
  return Buffer.concat([littleEndian(id, 2), littleEndian(value.length, 2), value]);
}
