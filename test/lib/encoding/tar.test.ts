import { gunzipSync, gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { TarReader } from '../../../src/lib/encoding/tar.ts';
import { tarOf } from '../../support/tar.ts';

/** Made by GNU tar 1.34: `./a.txt`, the empty folder `./d` with `b` in it, and a file whose name has 120 letters. */
const RECORDED = {
  gnu: 'H4sIAAAAAAACA+3XTQrCMBhF0YxdRVaQn7apUxfQTVQUESWBGtHlGx1JBhUHTdHeM0lpCoV+vBeqdK/iPYopmaRtmtea5GvSvF2n+9a0lRPSiAKul9gPUoohhNGv8Gn/RwW/XwksltI7PfU7nqFeOzeSf5PnPz0vpCP/Rea/LTD/8f6v8/lXdUX/lxBvgRJcdP8rvemCP3RHf5op/3Zts/zb1qT8d+R/cn4mJG858//6/6921ljO/xLOqfpJAQAAAAAAAAAA/+UB5X9HlAAoAAA=',
  pax: 'H4sIAAAAAAACA+2Yy26DMBBFveYr+AKY8TMssu+yv+AU1FZqoCKOyueXUClKSBSUqjiNcg8LHl5YYJ25Y7L82XdPlS+rdpP7LHRB/DnUY7Uezj3jMzHz/np4ziyZRNqJCGw3wbf99OIxYZWuw/u6WlJmEkWpH27YFa6wThmdse4PclbvRl9ORpWTTutikQhwj2RzSX+F/0R65L9kaURKMf1vm+biV5gaH7/cndDUFdR9aP8P8r+8jf+n+U/KGeQ/8h/M73+Zzz3HTmpnzIX8p3H/P/hvkP9R1v8gAVb/pP5btqj/qP8ghv+rmeeY3v+pcf03SmL/F4Pw1UAC7P9+0r+ehyn/Fctj/5V0DvkfKf8p/fThbVnfiOSoA5HFuQ5EW0sLc74B2bcncPk3xFjiq///KquJkf8x+GjqV1gAAAAAAADAY/ANkhOyOwAoAAA=',
} as const;

/** Content by name, and the archive given in pieces of `step` bytes. */
function contentOf(archive: Uint8Array, step = archive.length): Record<string, string> {
  const reader = new TarReader();
  const files: Record<string, string> = {};
  let name = '';
  for (let at = 0; at < archive.length; at += step)
    for (const piece of reader.read(archive.subarray(at, at + step))) {
      if (piece instanceof Uint8Array) files[name] += Buffer.from(piece).toString();
      else files[(name = piece.name)] = '';
    }
  reader.end();
  return files;
}

describe.each(Object.entries(RECORDED))('an archive in format %s', (_, text) => {
  it.each([1, 511, 513, 10_240])('read %i bytes at a time', (step) => {
    const files = contentOf(gunzipSync(Buffer.from(text, 'base64')), step);
    expect(Object.entries(files)).toEqual([
      ['./a.txt', 'one\n'],
      ['./d/b', 'two'],
      ['n'.repeat(120), 'long'],
    ]);
  });
});

describe('refuses', () => {
  const refusal =
    (archive: Uint8Array): (() => unknown) =>
    () =>
      contentOf(archive);
  const plain = tarOf({ a: 'content' });

  it.each(['1', '2', '3', '4', '6', 'S', 'V'])('a member of type %s', (type) => {
    expect(refusal(tarOf({ a: '' }, type))).toThrow(/neither a file nor a directory/);
  });

  it('one that ends within a member', () => {
    expect(refusal(plain.subarray(0, 100))).toThrow(/cut off/);
    expect(refusal(plain.subarray(0, 515))).toThrow(/cut off/);
    expect(refusal(plain.subarray(0, 512))).toThrow(/cut off/);
  });

  it('a second layer of compression', () => {
    expect(refusal(gzipSync(plain))).toThrow(/compressed twice/);
  });

  it('one changed byte of a header', () => {
    for (const at of [0, 100, 130, 156, 300, 511]) {
      const changed = Buffer.from(plain);
      changed[at] = (changed[at] ?? 0) ^ 1;
      expect(refusal(changed)).toThrow(expect.objectContaining({ code: 'TAR_MALFORMED' }));
    }
  });

  it('sizes beyond 2^53, and endless lists of members', () => {
    const many = Object.fromEntries(Array.from({ length: 4097 }, (_, i) => [`file-${i}`, '']));
    expect(refusal(tarOf(many))).toThrow(/more than 4096 members/);
    const binary = Buffer.from(plain);
    binary[124] = 0x80;
    binary.write((Number.parseInt(plain.toString('latin1', 148, 154), 8) + 0x50).toString(8).padStart(6, '0'), 148);
    expect(refusal(binary)).toThrow(/invalid header/);
  });

  it.each([65_536, 2 ** 25])('more than 16 MiB of headers, read %i bytes at a time', (step) => {
    const member = (content: string, type: string): Uint8Array => tarOf({ a: content }, type).subarray(0, -1024);
    const record = `${2 ** 20 - 512} comment=`.padEnd(2 ** 20 - 513, 'c');
    const withHeaders = (mebibytes: number): Buffer =>
      Buffer.concat([...Array(mebibytes).fill(member(`${record}\n`, 'g')), plain]);
    expect(contentOf(withHeaders(15), step)).toEqual({ a: 'content' });
    expect(() => contentOf(withHeaders(16), step)).toThrow(/more than 16777216 bytes beside its files/);
  });

  it('a file that an extended header makes sparse', () => {
    const extended = tarOf({ a: '22 GNU.sparse.major=1\n22 GNU.sparse.minor=0\n25 GNU.sparse.realsize=9\n' }, 'x');
    const archive = Buffer.concat([extended.subarray(0, -1024), tarOf({ a: '0\n' })]);
    expect(refusal(archive)).toThrow(/neither a file nor a directory/);
  });
});

it('an archive may have no members', () => {
  expect(contentOf(tarOf({}))).toEqual({});
});

it('counts neither content nor what follows the end as headers', () => {
  const large = 'c'.repeat(17 * 2 ** 20);
  const archive = Buffer.concat([tarOf({ a: large }), Buffer.from(large)]);
  for (const step of [65_536, archive.length]) expect(contentOf(archive, step)['a']?.length).toBe(large.length);
});
