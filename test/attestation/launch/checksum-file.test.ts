import { expect, it } from 'vitest';
import { isListed, listedHash, publishedDocument } from '../../../src/attestation/launch/published-document.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex } from '../../support/vectors.ts';

const HASH = 'ab'.repeat(32);
const LINE = `${HASH}  initrd\n`;
const kernelBeside = (line: string): string => listedHash(Buffer.from(`${HASH}  kernel\n${line}`), 'kernel');

it.each([
  ['  ', ' *'],
  ['initrd', './kernel'],
  ['initrd', 'kernel'],
  ['initrd', 'initrd more'],
  ['initrd', 'sha256sum.txt'],
  ['\n', `\n${LINE}`],
  ['ab', '0ab'],
])('refuses a list in which %j of another line is %j', (from, to) => {
  expect(kernelBeside(LINE)).toBe(HASH);
  expect(() => kernelBeside(LINE.replace(from, to))).toThrow('checksum file');
});

it.each([
  ['ab', 'AB'],
  ['\n', '\r\n'],
  ['\n', ''],
  ['\n', '\n\n'],
  ['\n', '\n \n'],
])('reads a list in which %j is %j, which no reader takes for other files', (from, to) => {
  expect(listedHash(Buffer.from(LINE.replace(from, to)), 'initrd')).toBe(HASH);
});

it('refuses a list that is not UTF-8', () => {
  expect(() => listedHash(Buffer.from(`${LINE}\u00A0`, 'latin1'), 'initrd')).toThrow(
    refusedWith('IMAGE_NOT_VERIFIABLE', 'not UTF-8'),
  );
});

it('tells which files it lists, and which line is wrong', () => {
  expect(['initrd', 'kernel'].map((file) => isListed(Buffer.from(LINE), file))).toEqual([true, false]);
  expect(() => kernelBeside('initrd')).toThrow('line 2 of');
  expect(() => kernelBeside(`${HASH}  ${'n'.repeat(99)}\n`.repeat(2))).toThrow(` ${'n'.repeat(80)} once`);
});

it('a document and its list may have 64 KiB each', () => {
  const read = (documentBytes: number, listBytes: number) => () => {
    const document = Buffer.alloc(documentBytes);
    const list = Buffer.from(`${hex(sha256(document))}  file`.padEnd(listBytes));
    const copy = { checksum_file: list.toString('base64'), measurement: document.toString('base64') };
    return publishedDocument(copy, 'copy', 'file', hex(sha256(list)));
  };
  expect(read(65_536, 65_536)()).toHaveLength(65_536);
  expect(read(65_539, 0)).toThrow('copy.measurement is not base64 of at most 65536 bytes');
  expect(read(0, 65_539)).toThrow('copy.checksum_file is not base64 of at most 65536 bytes');
});
