import { createHash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { EnclaveImageReader } from '../../../src/attestation/launch/enclave-image.ts';
import { vector } from '../../support/vectors.ts';

type Section = readonly [type: number, data: string];

const SECTIONS: readonly Section[] = [
  [1, 'kernel'],
  [2, 'console=ttyS0'],
  [5, '{"ImageName":"test"}'],
  [3, 'init'],
  [3, 'application'],
  [3, 'more of it'],
  [4, 'signature'],
];

/** An image file, written from the format's definition. */
function image(sections = SECTIONS, { version = 4, flags = 0 } = {}): Buffer {
  const header = Buffer.alloc(548);
  header.write('.eif');
  header.writeUInt16BE(version, 4);
  header.writeUInt16BE(flags, 6);
  header.writeUInt16BE(sections.length, 26);
  const body = sections.map(([type, data]) => {
    const head = Buffer.alloc(12);
    head.writeUInt16BE(type);
    head.writeBigUInt64BE(BigInt(data.length), 4);
    return Buffer.concat([head, Buffer.from(data)]);
  });
  let offset = header.length;
  for (const [index, { length }] of body.entries()) {
    header.writeBigUInt64BE(BigInt(offset), 28 + 8 * index);
    header.writeBigUInt64BE(BigInt(length - 12), 284 + 8 * index);
    offset += length;
  }
  return sealed(Buffer.concat([header, ...body]));
}

/** With the right checksum. */
function sealed(file: Buffer): Buffer {
  file.writeUInt32BE(crc32(file.subarray(548), crc32(file.subarray(0, 544))), 544);
  return file;
}

function registers(file: Buffer, step = file.length): readonly string[] {
  const reader = new EnclaveImageReader();
  for (let at = 0; at < file.length; at += step) reader.read(file.subarray(at, at + step));
  return reader.end().map((register) => Buffer.from(register).toString('hex'));
}

/** A register of zeros, extended once. */
function pcr(...data: readonly string[]): string {
  const digest = createHash('sha384').update(data.join('')).digest();
  return createHash('sha384').update(Buffer.alloc(48)).update(digest).digest('hex');
}

describe('registers of an enclave', () => {
  it('are those of kernel, command line and RAM disks, however the file is cut', () => {
    const boot = ['kernel', 'console=ttyS0', 'init'];
    const rest = ['application', 'more of it'];
    for (const step of [undefined, 1, 13, 549])
      expect(registers(image(), step)).toEqual([pcr(...boot, ...rest), pcr(...boot), pcr(...rest)]);
  });

  it("are those that AWS's own library gives for an image it made", () => {
    expect(registers(Buffer.from(vector('nitro/signed.eif')))).toEqual([
      '26eea279f1943690d45bb92b9d73769c3f97c4be323a6b5667b5c83d875ccbdd7afa8535e889f992bb351dd3c701900f',
      'dd295de5aa844e98c42b088b2042ffad73a6f0d5b8179c461bfed3135bf1cf3f6bac797d9de5b059f4b86f2822295eaa',
      'ac811c6c87dd166d0a599f958aa94fc392ef6a044944f3bb76ca8b80f4c345a4ab2ed1acf3829df1c359bde6bef810e8',
    ]);
  });

  it.each([
    ['no image', Buffer.alloc(600), /no enclave image/],
    ['an empty file', Buffer.alloc(0), /cut off/],
    ['a section too few', image().subarray(0, -21), /cut off/],
    ['half a section', image().subarray(0, -1), /cut off/],
    ['a newer version', image(SECTIONS, { version: 5 }), /version 5/],
    ['flags that change the measurements', image(SECTIONS, { flags: 0x40 }), /nitro-cli describe-eif/],
    ['an unknown section', image([[6, 'x']]), /unknown type 6/],
    ['a changed byte', Buffer.from(image()).fill('K', 560, 561), /wrong checksum/],
    ['a section its header does not name', sealed(Buffer.concat([image(), Buffer.alloc(12)])), /other sections/],
    ['a section at another place', sealed(Buffer.from(image()).fill(9, 35, 36)), /other sections/],
    ['too many sections', sealed(Buffer.from(image()).fill(33, 27, 28)), /more than 32/],
  ])('are not computed for %s', (_, file, reason) => {
    expect(() => registers(file)).toThrow(reason);
    expect(() => registers(file)).toThrow(expect.objectContaining({ code: 'IMAGE_NOT_VERIFIABLE' }));
  });
});
