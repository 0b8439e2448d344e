import { encode } from '@msgpack/msgpack';
import { expect, it } from 'vitest';
import { MsgpackReader } from '../../../src/lib/encoding/msgpack.ts';
import { MsgpackWriter } from '../../../src/lib/encoding/msgpack-write.ts';
import { fill, hex } from '../../support/bytes.ts';
import { refusedWith } from '../../support/refused-with.ts';

const malformed = expect.objectContaining({ name: 'MsgpackError', code: 'MSGPACK_MALFORMED' });
const lengths = [0, 1, 15, 16, 31, 32, 255, 256, 65_535, 65_536];

it.each(lengths)(
  'texts, byte strings and arrays of %i are written and read like those of another library',
  (length) => {
    const value = ['x'.repeat(length), fill(length, 200), Array.from({ length }, (_, i) => i % 256), length, null];
    const [text, bin, list] = value as [string, Uint8Array, number[]];
    const out = new MsgpackWriter().array(value.length).text(text).bin(bin).intArray(Uint8Array.from(list));
    const written = out.uint(length).nil().finish();
    expect(Buffer.compare(written, encode(value))).toBe(0);

    const reader = new MsgpackReader(written);
    expect(reader.arrayHeader('value')).toBe(value.length);
    expect(reader.text('text')).toBe(text);
    expect(Buffer.compare(reader.bytes('bin'), bin)).toBe(0);
    expect(Buffer.compare(reader.bytes('list'), Uint8Array.from(list))).toBe(0);
    expect([reader.uint('number', length), reader.takeNil()]).toEqual([length, true]);
    reader.end();
  },
);

it.each<[string, string, (reader: MsgpackReader) => unknown]>([
  ['a byte string longer than the input', 'c40201', (reader) => reader.bytes('x')],
  ['a text that is not UTF-8', 'a1ff', (reader) => reader.text('x')],
  ['a number above the limit', 'cd0100', (reader) => reader.uint('x', 255)],
  ['more elements than bytes', 'ddffffffff', (reader) => reader.arrayHeader('x')],
  ['bytes after the value', 'c0c0', (reader) => [reader.takeNil(), reader.end()]],
  ['nothing', '', (reader) => reader.peek()],
])('refuses %s', (_, bytes, read) => {
  expect(() => read(new MsgpackReader(hex(bytes)))).toThrow(malformed);
});

it.each([
  ['arrayHeader', '80', 'x is not an array'],
  ['mapHeader', '90', 'x is not a map'],
] as const)('%s refuses the other kind of collection', (read, bytes, text) => {
  expect(() => new MsgpackReader(hex(bytes))[read]('x')).toThrow(refusedWith('MSGPACK_MALFORMED', text));
});
