import { describe, expect, it } from 'vitest';
import type { TdxEvent } from '../../../src/attestation/evidence/attestation.ts';
import { vmConfigFields } from '../../../src/attestation/evidence/vm-config.ts';
import { machineShapeOf } from '../../../src/attestation/launch/acpi/shape.ts';
import { acpiDigests } from '../../../src/attestation/launch/acpi/tables.ts';
import { sha384 } from '../../../src/attestation/launch/sha384.ts';
import { checkTdxLaunch, type Unchecked } from '../../../src/attestation/launch/tdx-launch.ts';
import { type AcpiDigests, tdxMachineOf, tdxRegisters } from '../../../src/attestation/launch/tdx-registers.ts';
import { tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { ImageFolder } from '../../../src/verifier/images/image-folder.ts';
import { quote } from '../../support/attestation/mini-platform.ts';
import {
  changedAt,
  hashOf,
  type ImageFiles,
  published,
  SMALL_IMAGE,
  temporaryFolder,
} from '../../support/images/small-image.ts';

// Machines of variant legacy bring no measurements of their image: they are computed from its files.

const shape = (more: object = {}): Record<string, unknown> => ({
  cpu_count: 2,
  memory_size: 2 ** 32,
  qemu_version: '9.1.0',
  ...more,
});
const acpiOf = (vmConfig: object): AcpiDigests => acpiDigests(machineShapeOf(vmConfigFields(JSON.stringify(vmConfig))));
const logOf = ({ loader, rsdp, tables }: AcpiDigests): readonly TdxEvent[] =>
  [loader, rsdp, tables].map((digest) => ({
    imr: 0,
    eventType: 10,
    digest,
    event: '',
    eventPayload: Buffer.from('ACPI DATA'),
    version: 1,
    preimage: null,
  }));

interface Case {
  readonly image?: ImageFiles;
  readonly vmConfig?: object;
  /** What the firmware really had. */
  readonly acpi?: AcpiDigests;
  readonly log?: readonly TdxEvent[];
  readonly anyTables?: boolean;
}

/** Checks a machine that booted the small image of test/vectors against the files of `image`. */
async function check({
  image = SMALL_IMAGE,
  vmConfig = shape(),
  acpi = acpiOf(shape()),
  log = [],
  anyTables = false,
}: Case): Promise<readonly Unchecked[]> {
  const machine = tdxMachineOf(vmConfigFields(JSON.stringify(vmConfig)));
  const booted = await (
    await ImageFolder.open(temporaryFolder(SMALL_IMAGE))
  ).tdxImage(hashOf(SMALL_IMAGE), machine.memorySize);
  const { mrtd: mrTd, rtmr0, rtmr1, rtmr2 } = tdxRegisters(booted, machine, acpi);
  const report = { ...tdReportOf(quote()), mrTd, rtmrs: [rtmr0, rtmr1, rtmr2, sha384()] as const };
  const hash = hashOf(image);
  const files = await ImageFolder.open(temporaryFolder(image));
  const insecureAnyAcpiTables = new Set(anyTables ? [hash] : []);
  return checkTdxLaunch(report, log, { hash, vmConfig: JSON.stringify(vmConfig) }, { files, insecureAnyAcpiTables });
}

describe('a machine that booted the image', () => {
  it.each([2 ** 30, 2 ** 31, 0xafff_f000, 0xb000_0000, 2 ** 36])('with %i bytes of memory', async (size) => {
    const vmConfig = shape({ memory_size: size });
    const acpi = acpiOf(vmConfig);
    expect(await check({ vmConfig, acpi })).toEqual([]);
    expect(await check({ vmConfig, acpi, log: logOf(acpi) })).toEqual([]);
  });

  it('has the tables of its shape, or its image is listed', async () => {
    const others = acpiOf(shape({ cpu_count: 3 }));
    await expect(check({ acpi: others })).rejects.toMatchObject({ code: 'RTMR0_MISMATCH' });
    await expect(check({ acpi: others, log: logOf(others) })).rejects.toMatchObject({ code: 'ACPI_TABLES_MISMATCH' });
    expect(await check({ acpi: others, log: logOf(others), anyTables: true })).toEqual(['acpi-tables']);
    const vmConfig = shape({ num_gpus: 1, hugepages: true });
    await expect(check({ vmConfig, log: logOf(acpiOf(shape())) })).rejects.toMatchObject({
      code: 'ACPI_TABLES_NOT_COMPUTABLE',
    });
    expect(await check({ vmConfig, log: logOf(acpiOf(shape())), anyTables: true })).toEqual(['acpi-tables']);
  });
});

describe('one changed byte', () => {
  it.each([
    ['ovmf.fd', 20_000, 'MRTD_MISMATCH'],
    ['bzImage', 5000, 'RTMR1_MISMATCH'],
    ['initramfs.cpio.gz', 100, 'RTMR2_MISMATCH'],
    ['metadata.json', 120, 'RTMR2_MISMATCH'],
  ])('of %s, at %i, is another image: %s', async (file, at, code) => {
    await expect(check({ image: published(changedAt(file, at)) })).rejects.toMatchObject({ code });
    await expect(check({ image: changedAt(file, at) })).rejects.toMatchObject({ code: 'IMAGE_HASH_MISMATCH' });
  });
});
