import { expect, it } from 'vitest';
import { listedHash } from '../../../src/attestation/launch/published-document.js';

const HASH = 'ab'.repeat(32);
const LINE = `${HASH}  initrd\n`;
const kernelBeside = (line: string): string => listedHash(Buffer.from(`${HASH}  kernel\n${line}`), 'kernel');

it.each([
  ['ab', 'AB'],
  ['  ', ' *'],
  ['initrd', './kernel'],
  ['initrd', 'kernel'],
  ['initrd', 'initrd more'],
  ['initrd', 'sha256sum.txt'],
  ['\n', '\r\n'],
  ['\n', ''],
  ['\n', '\n\n'],
  ['\n', `\n${LINE}`],
])('refuses a list in which %j of another line is %j', (from, to) => {
  expect(kernelBeside(LINE)).toBe(HASH);
  expect(() => kernelBeside(LINE.replace(from, to))).toThrow('checksum file');
});
