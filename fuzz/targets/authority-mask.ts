import { AuthorityMask } from '../../src/http/listen/authority-mask.ts';
import { isGrpcJava } from '../../src/http/listen/grpc-java.ts';
import { check, type Target } from '../engine/target.ts';
import { FLAG, FRAME, parseFrames, PREFACE } from '../wire/frames.ts';
import { freshHttp2, mutateFrames } from '../wire/http2.ts';

/** A connection of grpc-java to a unix socket. The first byte gives the size of the pieces, as for `http2`. */
export const target: Target = {
  maxLength: 1 << 14,
  refusals: new Set(),
  dictionary: [PREFACE, Buffer.from('\x41\x06/a.sck', 'latin1')],
  mutators: [freshHttp2, mutateFrames],
  run: (input) => {
    const sent = Buffer.from(input.subarray(1));
    check(isGrpcJava(sent) !== 'incomplete' || sent.length < 256, 'the wait for SETTINGS is bounded');
    const whole = masked(sent, sent.length);
    check(whole.equals(masked(sent, 1 + (input[0] ?? 0))), 'pieces of any size give the same');
    const expected = Buffer.from(sent);
    const known = maskSlowly(expected);
    check(whole.compare(expected, 0, known, 0, known) === 0, 'authorities change, and nothing else');
  },
};

function masked(sent: Buffer, size: number): Buffer {
  const bytes = Buffer.from(sent);
  const mask = new AuthorityMask();
  for (let at = 0; at < bytes.length; at += size) mask.apply(bytes.subarray(at, at + size));
  return bytes;
}

/** A second reading, of whole frames and fields. Returns the number of bytes before the first that it cannot judge. */
function maskSlowly(bytes: Buffer): number {
  const { frames, rest } = parseFrames(bytes.subarray(PREFACE.length));
  const positions = frames.flatMap(({ type, flags, payload }) => {
    if (type !== FRAME.headers && type !== FRAME.continuation) return [];
    const has = (flag: number): boolean => type === FRAME.headers && (flags & flag) !== 0;
    const start = (has(FLAG.padded) ? 1 : 0) + (has(FLAG.priority) ? 5 : 0);
    const end = payload.length - (has(FLAG.padded) ? (payload[0] ?? 0) : 0);
    return Array.from({ length: end - start }, (_, i) => payload.byteOffset - bytes.byteOffset + start + i);
  });
  const block = Uint8Array.from(positions, (position) => bytes.readUInt8(position));
  const done = maskFields(block);
  for (const [i, position] of positions.entries()) bytes[position] = block[i] ?? 0;
  return positions[done] ?? bytes.length - rest.length;
}

/** Returns the length of the whole fields. */
function maskFields(block: Uint8Array): number {
  let at = 0;
  const integer = (bits: number): number => {
    let value = (block[at++] ?? 0) % 2 ** bits;
    if (value < 2 ** bits - 1) return value;
    for (let shift = 0; shift <= 28; shift += 7) {
      const byte = block[at++] ?? 0;
      value += (byte % 128) * 2 ** shift;
      if (byte < 128) return value;
    }
    return (at = Infinity);
  };
  while (at < block.length) {
    const start = at;
    const bits = [4, 4, 5, 5, 6, 6, 6, 6][(block[at] ?? 0) >> 4] ?? 7;
    const index = integer(bits);
    for (let strings = bits % 2 === 1 ? 0 : index === 0 ? 2 : 1; strings > 0; strings--) {
      const lengthAt = at;
      const length = integer(7);
      if (index === 1) block.fill(0x78, at, at + length)[lengthAt] = (block[lengthAt] ?? 0) % 128;
      at += length;
    }
    if (at > block.length) return start;
  }
  return at;
}
