import { expect, it } from 'vitest';
import { listedHash } from '../../../src/attestation/launch/published-document.js';
import { refusedWith } from '../../support/refused-with.js';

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
])('refuses a list in which %j of another line is %j', (from, to) => {
  expect(kernelBeside(LINE)).toBe(HASH);
  expect(() => kernelBeside(LINE.replace(from, to))).toThrow('checksum file');
});

it.each([
  ['ab', 'AB'],
  ['\n', '\r\n'],
  ['\n', ''],
  ['\n', '\n\n'],
])('reads a list in which %j is %j, which no reader takes for other files', (from, to) => {
  expect(listedHash(Buffer.from(LINE.replace(from, to)), 'initrd')).toBe(HASH);
});

it('refuses a list that is not UTF-8', () => {
  expect(() => listedHash(Buffer.from(`${LINE}\u00A0`, 'latin1'), 'initrd')).toThrow(
    refusedWith('IMAGE_NOT_VERIFIABLE', 'not UTF-8'),
  );
});
