import type { RandomSource } from '../engine/target.ts';
import type { WireCall } from './calls.ts';

/** First bytes of the representations of a header field (RFC 7541 section 6). */
const LITERAL = 0x00;
const NEVER_INDEXED = 0x10;
const INDEXING = 0x40;
const HUFFMAN = 0x80;

/** An integer with a prefix of `bits` (RFC 7541 section 5.1); `first` holds the bits above the prefix. */
export function hpackInteger(value: number, bits: number, first: number): number[] {
  const limit = 2 ** bits - 1;
  if (value < limit) return [first | value];
  const bytes = [first | limit];
  let left = value - limit;
  for (; left >= 128; left = Math.floor(left / 128)) bytes.push(128 + (left % 128));
  return [...bytes, left];
}

function text(value: string): Uint8Array {
  const bytes = Buffer.from(value, 'latin1');
  return Buffer.concat([Uint8Array.from(hpackInteger(bytes.length, 7, 0)), bytes]);
}

export function field(name: string, value: string, form: number = LITERAL): Uint8Array {
  return Buffer.concat([Uint8Array.of(form), text(name), text(value)]);
}

/** The header block of a call, as clients send it. */
export function callHeaders({ method, path, headers }: WireCall): Uint8Array[] {
  return [
    field(':method', method),
    field(':scheme', 'http'),
    field(':path', path),
    field(':authority', 'localhost'),
    ...headers.map(([name, value]) => field(name, value)),
  ];
}

const ODD_FIELDS: readonly Uint8Array[] = [
  field(':authority', '['),
  field(':authority', 'a\u0000b'),
  field(':path', ''),
  field(':path', 'no-slash'),
  field(':method', 'CONNECT'),
  field(':protocol', 'websocket'),
  field(':status', '200'),
  field(':scheme', 'ftp'),
  field(':unknown', 'a'),
  field('Upper-Case', 'a'),
  field('', 'nameless'),
  field('connection', 'keep-alive'),
  field('transfer-encoding', 'chunked'),
  field('te', 'gzip'),
  field('host', 'elsewhere'),
  field('content-length', '1'),
  field('content-length', '18446744073709551617'),
  field('x-bytes', '\r\n\u0000\u00ff'),
  field('x-long', 'a'.repeat(17_000)),
];

/** Invalid pieces: wrong table sizes, unused indices, endless integers, broken Huffman codes. */
const BROKEN: readonly Uint8Array[] = [
  Uint8Array.from(hpackInteger(0, 5, 0x20)),
  Uint8Array.from(hpackInteger(4096, 5, 0x20)),
  Uint8Array.from(hpackInteger(2 ** 31, 5, 0x20)),
  Uint8Array.from(hpackInteger(0, 7, 0x80)),
  Uint8Array.from(hpackInteger(62, 7, 0x80)),
  Uint8Array.from(hpackInteger(2 ** 40, 7, 0x80)),
  Uint8Array.from([0xff, ...Array.from({ length: 12 }, () => 0x80)]),
  Uint8Array.from([LITERAL, HUFFMAN | 1, 0xff, 1, 97]),
  Uint8Array.from([LITERAL, HUFFMAN | 4, 0xff, 0xff, 0xff, 0xff, 0]),
  Uint8Array.from([LITERAL, 0x7f, 0xff, 0xff, 0xff, 0xff, 0x0f]),
];

/** The header block of a call, usually with one anomaly. */
export function headerBlock(call: WireCall, random: RandomSource): Uint8Array {
  const fields = callHeaders(call);
  if (random.below(3) === 0) return Buffer.concat(fields);
  for (let left = 1 + random.below(3); left > 0; left--) changeFields(fields, random);
  return Buffer.concat(fields);
}

function changeFields(fields: Uint8Array[], random: RandomSource): void {
  const at = random.below(fields.length + 1);
  const form = random.pick([INDEXING, NEVER_INDEXED]);
  const change = random.pick<() => unknown>([
    () => fields.splice(at, 0, random.pick(ODD_FIELDS)),
    () => fields.splice(at, 0, random.pick(BROKEN)),
    () => fields.splice(at, 1),
    () => fields.splice(at, 0, ...fields.slice(0, 1)),
    // Fills the decoder's table, or sends more headers than it accepts.
    () =>
      fields.push(
        ...Array.from({ length: random.pick([3, 3, 60, 200]) }, (_, i) => field(`x-${i}`, 'a'.repeat(20), form)),
      ),
    () => fields.splice(0, fields.length, ...fields.toReversed()),
  ]);
  change();
}
