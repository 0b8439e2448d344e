import { describe, expect, it } from 'vitest';
import { parseEventLog, formatEventLog } from '../../../src/attestation/event-log/tdx-event-json.ts';
import { parseFirmwareMemory, tdHob } from '../../../src/attestation/launch/td-hob.ts';
import { checkTdxLaunch, type Unchecked } from '../../../src/attestation/launch/tdx-launch.ts';
import { type TdReport, tdReportOf } from '../../../src/attestation/tdx/quote.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { tdxLiteGuest } from '../../support/images/small-image-guests.ts';
import { unhex, vectorJson } from '../../support/vectors.ts';

interface Registers {
  readonly mrtd: string;
  readonly rtmr0: string;
  readonly rtmr1: string;
  readonly rtmr2: string;
}

interface Case {
  readonly vm_config?: string;
  readonly event_log?: readonly unknown[];
  readonly quote?: Partial<Registers>;
}

const { platform, stack } = await tdxLiteGuest().attest(new Uint8Array(64));
if (platform.kind !== 'tdx') throw new Error('not TDX');
const guest = { quote: platform.quote, event_log: formatEventLog(platform.eventLog), vm_config: stack.config };
const { firmware } = vectorJson<{ firmware: { td_hob: string } }>('images/image-expected.json');

function report(changes: Partial<Registers> = {}): TdReport {
  const found = tdReportOf(guest.quote);
  const [rtmr0, rtmr1, rtmr2, rtmr3] = found.rtmrs;
  const of = (name: keyof Registers, value: Uint8Array): Uint8Array =>
    changes[name] === undefined ? value : unhex(changes[name]);
  return {
    ...found,
    mrTd: of('mrtd', found.mrTd),
    rtmrs: [of('rtmr0', rtmr0), of('rtmr1', rtmr1), of('rtmr2', rtmr2), rtmr3],
  };
}

/** @param tables `any` as the existing verifier, which does not look at the ACPI tables of variant lite */
async function check(
  { vm_config: vmConfig = guest.vm_config, event_log: events, quote }: Case,
  tables: 'any' | 'strict' = 'any',
): Promise<readonly Unchecked[]> {
  const log = events === undefined ? guest.event_log : JSON.stringify(events);
  const { os_image_hash: hash } = JSON.parse(vmConfig) as { os_image_hash: string };
  const insecureAnyAcpiTables = new Set(tables === 'any' ? [hash] : ['00'.repeat(32)]);
  const rules = { files: null, insecureAnyAcpiTables };
  return checkTdxLaunch(report(quote), parseEventLog(log), { hash, vmConfig }, rules);
}

const changed = (more: object) => ({
  vm_config: JSON.stringify({ ...(JSON.parse(guest.vm_config) as object), ...more }),
});

it.each<[string, Case, string]>([
  ...['mrtd', 'rtmr0', 'rtmr1', 'rtmr2'].map((name): [string, Case, string] => [
    `another ${name}`,
    { quote: { [name]: '11'.repeat(48) } },
    `${name.toUpperCase()}_MISMATCH`,
  ]),
  ['another image hash', changed({ os_image_hash: '11'.repeat(32) }), 'IMAGE_HASH_MISMATCH'],
  ['more memory', changed({ memory_size: 2 ** 32 }), 'RTMR0_MISMATCH'],
  ['a QEMU that adds pages in another order', changed({ qemu_version: '9.1.0' }), 'MRTD_MISMATCH'],
  ['a QEMU version that is none', changed({ qemu_version: 'new' }), 'VM_CONFIG_MALFORMED'],
  ['no document', changed({ tdx_measurement: undefined }), 'IMAGE_NOT_VERIFIABLE'],
  ['no ACPI events', { event_log: [] }, 'IMAGE_NOT_VERIFIABLE'],
])('a machine of variant lite is refused with %s', async (_, changes, code) => {
  await expect(check(changes)).rejects.toMatchObject({ code });
});

describe('ACPI tables', () => {
  it.each([
    ['its own shape', {}],
    ['variant legacy', { tdx_attestation_variant: 'legacy' }],
    ['another version of QEMU that makes the same', { qemu_version: '8.0.0' }],
    ['a volume in place of the NIC', { num_nics: 0, num_verity_volumes: 1 }],
    ['the default window', { pci_hole64_size: 2 ** 35 }],
  ])('are those of %s', async (_, more) => {
    expect(await check(changed(more), 'strict')).toEqual([]);
  });

  it.each<[object, string]>([
    [{ cpu_count: 3 }, 'ACPI_TABLES_MISMATCH'],
    [{ num_nics: 2 }, 'ACPI_TABLES_MISMATCH'],
    [{ hotplug_off: true }, 'ACPI_TABLES_MISMATCH'],
    [{ hugepages: true }, 'ACPI_TABLES_MISMATCH'],
    [{ pic: false }, 'ACPI_TABLES_MISMATCH'],
    [{ pci_hole64_size: 2 ** 36 }, 'ACPI_TABLES_MISMATCH'],
    [{ num_gpus: 1 }, 'ACPI_TABLES_NOT_COMPUTABLE'],
    [{ cpu_count: null }, 'VM_CONFIG_MALFORMED'],
  ])('are not those of a machine with %j: %s', async (more, code) => {
    for (const variant of ['lite', 'legacy']) {
      const machine = changed({ ...more, tdx_attestation_variant: variant });
      await expect(check(machine, 'strict')).rejects.toMatchObject({ code });
      expect(await check(machine, 'any')).toEqual(['acpi-tables']);
    }
  });
});

describe('the list of memory resources', () => {
  const memory = parseFirmwareMemory(unhex(firmware.td_hob));

  it('needs as much memory as the firmware uses', () => {
    expect(() => tdHob(memory, 0x81_0000)).toThrow(expect.objectContaining({ code: 'IMAGE_NOT_VERIFIABLE' }));
  });

  it.each([
    ['one byte missing', firmware.td_hob.slice(0, -2), 'another length'],
    ['a range more than counted', `${firmware.td_hob}2001`, 'another length'],
    ['ranges that overlap', '8010090200060502', 'ranges that overlap'],
    ['a number of 35 bits', '808080808001', 'more than 28 bits'],
    ['half a number', `${firmware.td_hob}80`, 'ends within a number'],
    ['memory above 2 GiB', '8010090100808020', 'beyond 2 GiB'],
    ['65 ranges', `801009${'41'}${'0001'.repeat(65)}`, 'another length'],
    ['more than a kilobyte', '00'.repeat(1025), 'longer than 1024 bytes'],
    ['nothing', '', 'another length'],
  ])('refuses %s', (_, text, reason) => {
    expect(() => parseFirmwareMemory(unhex(text))).toThrow(refusedWith('IMAGE_NOT_VERIFIABLE', reason));
  });
});

it('a launch that passed before lets no other pass', async () => {
  const log = JSON.parse(guest.event_log) as { readonly event: string }[];
  const withTables = (more: object) => log.map((one) => (one.event === 'acpi-tables' ? { ...one, ...more } : one));
  const others: Case[] = [
    ...['mrtd', 'rtmr0', 'rtmr1', 'rtmr2'].map((name) => ({ quote: { [name]: '11'.repeat(48) } })),
    changed({ memory_size: 2 ** 32 }),
    changed({ cpu_count: 7 }),
    { event_log: withTables({ digest: '11'.repeat(48) }) },
    { event_log: withTables({ event: 'other' }) },
  ];
  for (const other of others) {
    expect(await check({}, 'strict')).toEqual([]);
    await expect(check(other, 'strict')).rejects.toHaveProperty('code');
  }
  const [image, rules] = [
    { hash: '11'.repeat(32), vmConfig: guest.vm_config },
    { files: null, insecureAnyAcpiTables: new Set<string>() },
  ];
  await expect(checkTdxLaunch(report(), parseEventLog(guest.event_log), image, rules)).rejects.toMatchObject({
    code: 'IMAGE_HASH_MISMATCH',
  });
  expect(await check(changed({ cpu_count: 7 }), 'any')).toEqual(['acpi-tables']);
  await expect(check(changed({ cpu_count: 7 }), 'strict')).rejects.toMatchObject({ code: 'ACPI_TABLES_MISMATCH' });
});
