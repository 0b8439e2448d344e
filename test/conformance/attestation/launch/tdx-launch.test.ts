import { describe, expect, it } from 'vitest';
import { parseEventLog } from '../../../../src/attestation/event-log/tdx-event-json.ts';
import { parseFirmwareMemory, tdHob } from '../../../../src/attestation/launch/td-hob.ts';
import { checkTdxLaunch, type Unchecked } from '../../../../src/attestation/launch/tdx-launch.ts';
import { sha384 } from '../../../../src/attestation/launch/sha384.ts';
import { type TdReport, tdReportOf } from '../../../../src/attestation/tdx/quote.ts';
import { captureJson } from '../../../support/conformance.ts';
import { hex, unhex } from '../../../support/vectors.ts';

interface Registers {
  readonly mrtd: string;
  readonly rtmr0: string;
  readonly rtmr1: string;
  readonly rtmr2: string;
}

interface Case {
  readonly name: string;
  /** null where another rule decides. */
  readonly accept: boolean | null;
  /** Text of the existing verifier. */
  readonly reason?: string;
  readonly vm_config?: string;
  readonly event_log?: readonly unknown[];
  readonly quote?: Partial<Registers>;
}

const recorded = captureJson<{ quote: string; event_log: string; vm_config: string }>('images/tdx-lite-getquote.json');
const { cases } = captureJson<{ cases: readonly Case[] }>('images/tdx-cases.json');
const steps = captureJson<{ td_hob: string; hobs: readonly { memory_size: number; hob: string; sha384: string }[] }>(
  'images/tdx-steps.json',
);

/** The code for a refusal, by the words of the existing verifier. */
const CODES: readonly (readonly [RegExp, string])[] = [
  [/MRTD mismatch/, 'MRTD_MISMATCH'],
  [/RTMR0 mismatch/, 'RTMR0_MISMATCH'],
  [/RTMR1 mismatch/, 'RTMR1_MISMATCH'],
  [/RTMR2 mismatch/, 'RTMR2_MISMATCH'],
  [/hash mismatch/, 'IMAGE_HASH_MISMATCH'],
  [/got 0 bytes|vm config|QEMU version/, 'VM_CONFIG_MALFORMED'],
  [/./, 'IMAGE_NOT_VERIFIABLE'],
];

function report(changes: Partial<Registers> = {}): TdReport {
  const found = tdReportOf(unhex(recorded.quote));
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
  { vm_config: vmConfig = recorded.vm_config, event_log: events, quote }: Omit<Case, 'name' | 'accept'>,
  tables: 'any' | 'strict' = 'any',
): Promise<readonly Unchecked[]> {
  const log = events === undefined ? recorded.event_log : JSON.stringify(events);
  const { os_image_hash: hash } = JSON.parse(vmConfig) as { os_image_hash: string };
  const insecureAnyAcpiTables = new Set(tables === 'any' ? [hash] : ['00'.repeat(32)]);
  const rules = { files: null, insecureAnyAcpiTables };
  return checkTdxLaunch(report(quote), parseEventLog(log), { hash, vmConfig }, rules);
}

describe('a recorded machine of variant lite, and changes to it', () => {
  // Upstream accepted this list of two hashes for one file when the cases were recorded, and refuses it now.
  // It has also found since that QEMU 9.0 measures like the recorded 8.2.
  const changes: Readonly<Record<string, Partial<Case>>> = {
    'same values + "*" name': { accept: false, reason: 'sha256sum.txt' },
    'qemu_version 9.0.0': { accept: true },
  };
  const today = cases.map((one) => ({ ...one, ...changes[one.name] }));
  const decided = today.filter(({ accept, name }) => accept !== null && name !== 'quote rtmr3 1 byte');
  it.each(decided.filter(({ accept }) => accept === true))('accepts: $name', async (found) => {
    await check(found);
  });

  it.each(decided.filter(({ accept }) => accept === false))('refuses: $name', async (found) => {
    const code = CODES.find(([words]) => words.test(found.reason ?? ''))?.[1];
    await expect(check(found)).rejects.toMatchObject({ code });
  });
});

describe('ACPI tables', () => {
  const changed = (more: object) => ({
    vm_config: JSON.stringify({ ...(JSON.parse(recorded.vm_config) as object), ...more }),
  });

  it.each([
    ['the recorded shape', {}],
    ['variant legacy', { tdx_attestation_variant: 'legacy' }],
    ['another version of QEMU that makes the same', { qemu_version: '8.0.0' }],
    ['a volume in place of the NIC', { num_nics: 0, num_verity_volumes: 1 }],
    ['the default window', { pci_hole64_size: 2 ** 35 }],
  ])('are those of %s', async (_, more) => {
    expect(await check(changed(more), 'strict')).toEqual([]);
  });
});

describe('the list of memory resources', () => {
  const memory = parseFirmwareMemory(unhex(steps.td_hob));
  it.each(steps.hobs)('of $memory_size bytes', ({ memory_size: size, hob, sha384: digest }) => {
    expect(hex(tdHob(memory, size))).toBe(hob);
    expect(hex(sha384(tdHob(memory, size)))).toBe(digest);
  });
});
