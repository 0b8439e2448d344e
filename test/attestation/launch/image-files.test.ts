import { describe, expect, it } from 'vitest';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { readTdxFirmware } from '../../../src/attestation/launch/image-files/firmware.ts';
import { tdxImageOfFiles } from '../../../src/attestation/launch/image-files/tdx-image.ts';
import { snpImageOfFiles } from '../../../src/attestation/launch/image-files/snp-image.ts';
import { kernelDigest } from '../../../src/attestation/launch/image-files/kernel.ts';
import { sha384 } from '../../../src/attestation/launch/sha384.ts';
import { parseSnpImage } from '../../../src/attestation/launch/snp-document.ts';
import { parseFirmwareMemory } from '../../../src/attestation/launch/td-hob.ts';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.ts';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { hex, unhex, vector, vectorJson } from '../../support/vectors.ts';

interface Expected {
  readonly firmware: { readonly mrtd_single_pass: string; readonly mrtd_two_pass: string; readonly td_hob: string };
  readonly acpi: Readonly<Record<'loader' | 'rsdp' | 'tables', string>>;
  readonly tdx_from_files: readonly (Readonly<Record<'mrtd' | 'rtmr0' | 'rtmr1' | 'rtmr2', string>> & {
    readonly vm_config: object;
  })[];
  readonly kernel_patch: readonly {
    /** Bytes to change in the kernel before. */
    readonly patch: readonly (readonly [number, string])[];
    readonly memory_size: number;
    readonly initrd_size: number;
    readonly authenticode_sha384: string | null;
  }[];
}

const expected = vectorJson<Expected>('images/image-expected.json');
const firmware = vector('images/image/ovmf.fd');
const kernel = vector('images/image/bzImage');
const { cmdline: commandLine } = vectorJson<{ cmdline: string }>('images/image/metadata.json');
const initrd = vector('images/image/initramfs.cpio.gz');
const files = { firmware, kernel, initrd: { size: initrd.length, sha384: sha384(initrd) }, commandLine };
const refused = expect.objectContaining({ code: 'IMAGE_NOT_VERIFIABLE' });

it('firmware decides about MRTD and the memory it uses', () => {
  const { mrtd, memory } = readTdxFirmware(firmware);
  expect(hex(mrtd.singlePass)).toBe(expected.firmware.mrtd_single_pass);
  expect(hex(mrtd.twoPass)).toBe(expected.firmware.mrtd_two_pass);
  expect(memory).toEqual(parseFirmwareMemory(unhex(expected.firmware.td_hob)));
});

it('the files of an image measure what its documents say', () => {
  expect(tdxImageOfFiles(files, 2 ** 32)).toMatchObject(parseTdxImage(vector('images/image/measurement.tdx.cbor')));
  const snp = snpImageOfFiles({ firmware, kernel, initrd: sha256(initrd), commandLine });
  expect(snp).toEqual(parseSnpImage(vector('images/image/measurement.snp.cbor')));
});

it.each(expected.tdx_from_files)('registers of a machine with $vm_config', ({ vm_config: config, ...registers }) => {
  const machine = tdxMachineOf(vmConfigFields(JSON.stringify(config)));
  const { loader, rsdp, tables } = expected.acpi;
  const acpi = { loader: unhex(loader), rsdp: unhex(rsdp), tables: unhex(tables) };
  const found = tdxRegisters(tdxImageOfFiles(files, machine.memorySize), machine, acpi);
  expect(Object.fromEntries(Object.entries(found).map(([name, value]) => [name, hex(value as Uint8Array)]))).toEqual(
    registers,
  );
});

it('the kernel is measured as QEMU changes it', () => {
  expect(expected.kernel_patch).toHaveLength(32);
  for (const {
    patch,
    memory_size: memorySize,
    initrd_size: initrdSize,
    authenticode_sha384: digest,
  } of expected.kernel_patch) {
    const changed = Uint8Array.from(kernel);
    for (const [offset, bytes] of patch) changed.set(unhex(bytes), offset);
    const measure = (): string => hex(kernelDigest(changed, { initrdSize, memorySize }));
    if (digest === null) expect(measure).toThrow(refused);
    else expect(measure()).toBe(digest);
  }
});

describe('files that are not those of an image', () => {
  it.each([0, 31, 60, 4096, firmware.length - 1])('firmware cut to %i bytes', (length) => {
    expect(() => readTdxFirmware(firmware.subarray(0, length))).toThrow(refused);
    const snp = { firmware: firmware.subarray(0, length), kernel, initrd: sha256(initrd), commandLine };
    expect(() => snpImageOfFiles(snp)).toThrow(refused);
  });

  it('a command line that binds no root file system, on SEV-SNP', () => {
    const unbound = { firmware, kernel, initrd: sha256(initrd), commandLine: 'console=ttyS0' };
    expect(() => snpImageOfFiles(unbound)).toThrow(refused);
  });

  it.each([0, 100, 4095])('a kernel cut to %i bytes', (length) => {
    expect(() => kernelDigest(kernel.subarray(0, length), { initrdSize: 1, memorySize: 2 ** 32 })).toThrow(refused);
  });

  it('a kernel that is no PE file', () => {
    expect(() => kernelDigest(new Uint8Array(8192), { initrdSize: 0, memorySize: 2 ** 32 })).toThrow(refused);
  });
});

/** A copy with another number of 32 bits at an offset. */
function withWord(file: Uint8Array, at: number, value: number): Uint8Array {
  const copy = Buffer.from(file);
  copy.writeUInt32LE(value, at);
  return copy;
}

describe('damaged firmware', () => {
  const bytes = Buffer.from(firmware);
  const [tdx, sev] = [bytes.indexOf('TDVF'), bytes.indexOf('ASEV')];
  const guid = (start: string): number => bytes.lastIndexOf(unhex(start));
  const [tdxGuid, sevGuid, resetGuid] = [guid('35657ae4'), guid('666588dc'), guid('de71f700')];
  const tdxSection = (i: number): number => tdx + 16 + 32 * i;
  const sevSection = (i: number): number => sev + 16 + 12 * i;
  const changed = (at: number, value: number): Uint8Array => withWord(firmware, at, value);
  const movedToEnd = (descriptor: number, entry: number): Uint8Array =>
    changed(entry - 6, 16).copyWithin(-16, descriptor);

  it.each([
    ['an entry of no length', firmware.with(resetGuid - 2, 0), 'with a wrong length'],
    ['an entry longer than the table', firmware.with(resetGuid - 2, 255), 'with a wrong length'],
    ['no entry for TDX', changed(tdxGuid, 0), 'no descriptor TDVF'],
    ['a descriptor outside the file', changed(tdxGuid - 6, 2 ** 31), 'no descriptor TDVF'],
    ['another signature', changed(tdx, 0), 'no descriptor TDVF'],
    ['another version', changed(tdx + 8, 2), 'unknown TDX descriptor'],
    ['65 sections', changed(tdx + 12, 65), 'unknown TDX descriptor'],
    ['sections beyond the end', movedToEnd(tdx, tdxGuid), 'ends within the TDX descriptor'],
    ['a huge section', changed(tdxSection(2) + 16, 2 ** 28), 'more than 256 MiB'],
    ['an odd address', changed(tdxSection(0) + 8, 1), 'not made of pages'],
    ['code beyond the end', changed(tdxSection(0), firmware.length), 'not in the file'],
    ['no TD HOB', changed(tdxSection(4) + 24, 3), 'not exactly one section'],
    ['two TD HOBs', changed(tdxSection(3) + 24, 2), 'not exactly one section'],
  ])('is refused on TDX with %s', (_, file, text) => {
    expect(() => readTdxFirmware(file)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', text));
  });

  it.each([
    ['another version', changed(sev + 8, 2), 'unknown SEV descriptor'],
    ['65 sections', changed(sev + 12, 65), 'unknown SEV descriptor'],
    ['sections beyond the end', movedToEnd(sev, sevGuid), 'ends within the SEV descriptor'],
    ['no reset address', changed(resetGuid, 0), 'is not for SEV-SNP'],
    ['an empty section', changed(sevSection(0) + 4, 0), 'empty or of unknown type'],
    ['an unknown section', changed(sevSection(0) + 8, 5), 'empty or of unknown type'],
    ['a huge section', changed(sevSection(0) + 4, 2 ** 22), 'pages, at most 1024'],
    ['no kernel hashes', changed(sevSection(6) + 8, 1), 'no section for kernel hashes'],
  ])('is refused on SEV-SNP with %s', (_, file, text) => {
    expect(() => snpImageOfFiles({ ...files, firmware: file, initrd: sha256(initrd) })).toThrow(
      refusedWith('IMAGE_NOT_VERIFIABLE', text),
    );
  });
});

it.each([
  ['the initrd is empty', { initrd: { ...files.initrd, size: 0 } }],
  ['the kernel and its initrd do not fit', { initrd: { ...files.initrd, size: 2 ** 31 } }],
  ['the kernel is too short', { kernel: kernel.subarray(0, 4095) }],
  ['the kernel ends within its PE header', { kernel: withWord(kernel, 0x3c, kernel.length - 3) }],
  ['the kernel has more than 96 sections', { kernel: kernel.with(Buffer.from(kernel).readUInt32LE(0x3c) + 6, 97) }],
])('the files of an image are refused when %s', (text, changes) => {
  expect(() => tdxImageOfFiles({ ...files, ...changes }, 2 ** 32)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', text));
});

it.each([
  ['tdx', 'pre202505', 'the firmware is not pre202505', parseTdxImage],
  ['snp', 'cmdline', 'cmdline is not a text', parseSnpImage],
  ['snp', 'ovmf_sections', 'ovmf_sections is not a list', parseSnpImage],
])('the document for %s is refused without %s', (platform, word, text, parse) => {
  const document = Buffer.from(vector(`images/image/measurement.${platform}.cbor`));
  document.write('x', document.indexOf(word));
  expect(() => parse(document)).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', text));
});
