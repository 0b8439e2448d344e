import { expect, it } from 'vitest';
import { ByteSource } from '../../../../src/attestation/launch/image-files/byte-source.ts';
import { EfiProgram } from '../../../../src/attestation/launch/image-files/efi-program.ts';
import { stubEvents } from '../../../../src/attestation/launch/image-files/systemd-stub.ts';
import { sha384 } from '../../../../src/attestation/launch/sha384.ts';
import {
  PE,
  peFile,
  plainAuthenticode,
  type SectionOf,
  SMALL_KERNEL,
  smallUki,
} from '../../../support/images/small-uki.ts';
import { refusedWith } from '../../../support/refused-with.ts';
import { hex, unhex } from '../../../support/vectors.ts';

const LINUX: SectionOf = ['.linux', SMALL_KERNEL];
const OF_256 = '.linux .osrel .cmdline .initrd .ucode .splash .dtb .uname .sbat .pcrpkey'.split(' ');
const OF_257 = [...OF_256, '.profile', '.hwids'];

const programOf = (file: Uint8Array): EfiProgram => new EfiProgram(ByteSource.of('the UKI', file));
const eventsOf = (file: Uint8Array) => stubEvents(programOf(file));
const event = (name: string, content: Uint8Array | string) => ({ name, sha384: sha384(Buffer.from(content)) });

it.each([
  ['252.39-1~deb12u2', true, []],
  ['255.4^', true, []],
  ['v256', true, OF_256],
  ['257.13-1~deb13u1', true, OF_257],
  ['258~rc1', false, OF_257],
])('follows the stub %s, whatever the order in the file', (version, hasKernelEvent, names) => {
  const others = [...OF_257.slice(1), '.pcrsig', '.other'].toReversed().map((name): SectionOf => [name, name]);
  const { kernel, sections } = eventsOf(smallUki(version, ...others, LINUX));
  expect(sections).toEqual(names.map((name) => event(name, name === '.linux' ? SMALL_KERNEL : name)));
  expect(kernel && hex(kernel.sha384)).toBe(hasKernelEvent ? plainAuthenticode(SMALL_KERNEL, 'sha384') : null);
});

it('measures sections as they lie in memory, and skips empty ones', () => {
  const loaded = Buffer.concat([SMALL_KERNEL], 1001);
  const { kernel, sections } = eventsOf(smallUki('257', ['.linux', SMALL_KERNEL, 1001], ['.cmdline', '']));
  expect(sections).toEqual([event('.linux', loaded)]);
  expect(kernel?.sha256).toEqual(unhex(plainAuthenticode(loaded)));
});

it('takes the first profile', () => {
  const first: SectionOf[] = [
    ['.profile', '0'],
    ['.cmdline', 'first'],
  ];
  const second: SectionOf[] = [
    ['.profile', '1'],
    ['.initrd', 'second'],
  ];
  const { sections } = eventsOf(smallUki('257', LINUX, ['.cmdline', 'common'], ...first, ...second));
  expect(sections).toEqual([event('.linux', SMALL_KERNEL), event('.cmdline', 'first'), event('.profile', '0')]);
});

it('leaves the checksum and the signatures out of a digest', () => {
  const signed = Buffer.concat([SMALL_KERNEL, Buffer.alloc(24, 1)]);
  signed.writeUInt32LE(7, PE.checksum);
  signed.writeUInt32LE(SMALL_KERNEL.length, PE.signatures);
  signed.writeUInt32LE(24, PE.signatures + 4);
  expect(hex(programOf(signed).authenticode().sha256)).toBe(plainAuthenticode(SMALL_KERNEL));
});

it.each([
  ['names no version', peFile([LINUX])],
  ['those before 252', smallUki('251', LINUX)],
  ['no section .linux', smallUki('257')],
  ['is there twice', smallUki('256', LINUX, LINUX)],
  ['only on matching hardware', smallUki('257', LINUX, ['.dtbauto', 'a'])],
  ['only on matching hardware', smallUki('258', LINUX, ['.efifw', 'a'])],
  ['grows more than', smallUki('257', LINUX, ['.initrd', 'a', 2 ** 31])],
  ['is not a PE file', smallUki('257', ['.linux', Buffer.alloc(100)])],
  ['a kernel so old', smallUki('257', ['.linux', SMALL_KERNEL.with(PE.version, 0)])],
  ['not a program for x86-64', smallUki('257', LINUX).with(PE.machine, 0)],
  ['more than 96 sections', smallUki('257', LINUX).with(PE.sectionCount, 97)],
])('does not guess: %s', (cause, file) => {
  expect(() => eventsOf(file)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', cause));
});
