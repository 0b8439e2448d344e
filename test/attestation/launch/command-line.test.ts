import { createHash } from 'node:crypto';
import { expect, it } from 'vitest';
import { assertRootfsPinned, commandLineDigest } from '../../../src/attestation/launch/command-line.ts';

const PIN = `dstack.rootfs_hash=${'aB'.repeat(32)}`;

it.each([PIN, `quiet ${PIN}`, `${PIN}\tquiet`])('%j pins a root file system', (line) => {
  expect(() => assertRootfsPinned(line)).not.toThrow();
});

it.each([
  ['no hash', 'quiet', 'has no dstack.rootfs_hash'],
  ['the hash in another parameter', `old.${PIN}`, 'has no dstack.rootfs_hash'],
  ['a longer hash', `${PIN}0`, 'has no dstack.rootfs_hash'],
  ['a shorter hash', PIN.slice(0, -1), 'has no dstack.rootfs_hash'],
  ['two hashes', `${PIN} ${PIN}`, 'more than once'],
])('a command line with %s pins none', (_, line, reason) => {
  expect(() => assertRootfsPinned(line)).toThrow(reason);
});

it('is measured in UTF-16, with the name of the initrd and a terminator', () => {
  const measured = createHash('sha384').update('quiet initrd=initrd\0', 'utf16le').digest();
  expect(Buffer.from(commandLineDigest('quiet'))).toEqual(measured);
});
