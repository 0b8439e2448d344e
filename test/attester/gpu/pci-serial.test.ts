import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { pciSerialNumber } from '../../../src/attester/gpu/pci-serial.ts';
import { scratch } from '../../support/native/addon.ts';

const header = (id: number, next: number): number => next * 2 ** 20 + 2 ** 16 + id;
const SERIAL = { 0x250: header(3, 0), 0x254: 0x89abcdef, 0x258: 0x01234567 };

it.each<[string, Record<number, number>, number, string]>([
  ['after another capability', { 0x100: header(1, 0x250), ...SERIAL }, 4096, '01-23-45-67-89-ab-cd-ef'],
  ['after one that VFIO hides', { 0x100: 0x250 * 2 ** 20, ...SERIAL }, 4096, '01-23-45-67-89-ab-cd-ef'],
  ['that the list does not reach', { 0x100: header(1, 0), ...SERIAL }, 4096, ''],
  ['behind a loop', { 0x100: header(1, 0x100), ...SERIAL }, 4096, ''],
  ['beyond what an ordinary user may read', { 0x100: header(1, 0x250), ...SERIAL }, 64, ''],
])('reads a serial number %s', async (_, dwords, readable, expected) => {
  const [devices, config] = [await scratch(), Buffer.alloc(4096)];
  for (const [at, value] of Object.entries(dwords)) config.writeUInt32LE(value, Number(at));
  mkdirSync(join(devices, '0000:1b:00.0'));
  writeFileSync(join(devices, '0000:1b:00.0/config'), config.subarray(0, readable));
  expect(await pciSerialNumber(devices, '00000000:1B:00.0')).toBe(expected);
  expect(await pciSerialNumber(devices, '00000000:1C:00.0')).toBe('');
});
