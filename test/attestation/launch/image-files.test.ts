import { describe, expect, it } from 'vitest';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.js';
import { readTdxFirmware } from '../../../src/attestation/launch/image-files/firmware.js';
import { tdxImageOfFiles } from '../../../src/attestation/launch/image-files/tdx-image.js';
import { snpImageOfFiles } from '../../../src/attestation/launch/image-files/snp-image.js';
import { kernelDigest } from '../../../src/attestation/launch/image-files/kernel.js';
import { sha384 } from '../../../src/attestation/launch/sha384.js';
import { parseSnpImage } from '../../../src/attestation/launch/snp-document.js';
import { parseFirmwareMemory } from '../../../src/attestation/launch/td-hob.js';
import { parseTdxImage } from '../../../src/attestation/launch/tdx-document.js';
import { tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.js';
import { sha256 } from '../../../src/lib/crypto/sha256.js';
import { hex, unhex, vector, vectorJson } from '../../support/vectors.js';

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
