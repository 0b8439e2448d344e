import { expect, test } from 'vitest';
import { parseCcel } from '../../../src/attestation/event-log/ccel.ts';

const words = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const SHA384 = Buffer.of(0x0c, 0);
const digest = new Uint8Array(48).fill(7);
const header = [words(0, 3), Buffer.alloc(20), words(16), Buffer.from('Spec ID Event03\0')];
const event = [words(2, 4, 1), SHA384, digest, words(0)];

test.each([
  ['0xFF, as by OVMF', 0xff],
  ['zeros, as by td-shim', 0],
])('a CCEL table ends where it is filled with %s', (_, fill) => {
  const table = Buffer.concat([...header, ...event, Buffer.alloc(1 << 20, fill)]);
  expect(parseCcel(table)).toMatchObject([{ imr: 1, eventType: 4, digest }]);
});
