// The formulas of `dstack image measure` against what Google's firmware logged. No capture comes with its disk.
import { hash } from 'node:crypto';
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { TcgRecord } from '../../../../src/attestation/event-log/tcg-log.ts';
import { ByteSource, type Digests, digestsOf } from '../../../../src/attestation/launch/image-files/byte-source.ts';
import { type GcpEvents, gcpRegisters } from '../../../../src/attestation/launch/image-files/gcp-disk.ts';
import { readPartitionTable } from '../../../../src/attestation/launch/image-files/partition-table.ts';
import { rtmrsOf } from '../../../../src/attestation/tdx/quote.ts';
import { withDiskFile } from '../../../../src/cli/image/disk-file.ts';
import { capture, captureJson, CAPTURES } from '../../../support/conformance.ts';
import { partitionDisk } from '../../../support/firmware/disk.ts';
import { digestOf, isInPcr2, recordsOf, replay } from '../../../support/firmware/google-registers.ts';
import { temporaryFolder } from '../../../support/images/small-image.ts';
import { hex, unhex } from '../../../support/vectors.ts';

interface Transcript extends Record<'pcr2' | 'rtmr1' | 'rtmr2' | 'partition_table_event', string> {
  readonly pcr2_events: readonly string[];
  readonly rtmr1_events: readonly string[];
  readonly sections: Readonly<Record<string, string>>;
  readonly root_partition_mib: number;
}

const EV_EFI_GPT_EVENT = 0x8000_0006;
/** A CCEL counts its registers from MRTD. */
const RTMR1 = 2;
const RTMR2 = 3;

const logged = (path: string, index: number) => recordsOf(capture(path)).filter(({ register }) => register === index);

/** The table is hashed from its logged bytes. Only the digests of the hash `name` are real. */
function eventsOf(records: readonly TcgRecord[], name: keyof Digests): GcpEvents {
  const [table, uki, kernel] = records.slice(records.findIndex(({ eventType }) => eventType === EV_EFI_GPT_EVENT));
  if (table === undefined || uki === undefined || kernel === undefined) throw new Error('the log is too short');
  const digests = (record: TcgRecord): Digests => ({ sha256: digestOf(record, name), sha384: digestOf(record, name) });
  return {
    table: digestsOf(ByteSource.of('table', table.payload)),
    uki: digests(uki),
    kernel: digests(kernel),
    sections: [],
  };
}

it.each([...new Set(['gcp-boot/dstack-0.6.6.json', ...globSync('gcp-boot/dstack-*.json', { cwd: CAPTURES })])])(
  'reproduces %s from a table by sgdisk and the digests of its programs',
  (path) => {
    const real = captureJson<Transcript>(path);
    const disk = join(temporaryFolder(), 'disk.raw');
    partitionDisk(disk, real.root_partition_mib);
    const { event } = withDiskFile(disk, readPartitionTable);
    expect(hex(event)).toBe(real.partition_table_event);

    const program = (index: number): Digests => ({
      sha256: unhex(real.pcr2_events[index] ?? ''),
      sha384: unhex(real.rtmr1_events[index + 1] ?? ''),
    });
    const registers = gcpRegisters({
      table: digestsOf(ByteSource.of('table', event)),
      uki: program(2),
      kernel: real.pcr2_events.length > 3 ? program(3) : null,
      sections: Object.entries(real.sections).map(([name, digest]) => ({ name, sha384: unhex(digest) })),
    });
    expect(registers).toEqual({ pcr2: real.pcr2, rtmr1: real.rtmr1, rtmr2: real.rtmr2 });
  },
);

it('gives RTMR1 and the empty RTMR2 of a machine whose stub measures no section', () => {
  const path = 'gcp-boot/empty-rtmr2.ccel';
  expect(gcpRegisters(eventsOf(logged(path, RTMR1), 'sha384'))).toMatchObject({
    rtmr1: replay(logged(path, RTMR1), 'sha384'),
    rtmr2: replay(logged(path, RTMR2), 'sha384'),
  });
});

it('gives the quoted RTMR1 of a foreign system, whose two programs are shim and GRUB', () => {
  const { rtmr1 } = gcpRegisters(eventsOf(logged('gcp-boot/cos.ccel', RTMR1), 'sha384'));
  expect(rtmr1).toBe(hex(rtmrsOf(capture('gcp-boot/cos.quote'))[1]));
});

// No log from TDX has a retry. In Google's logs from SEV-SNP, the failure comes right before the two usual events.
it('gives the RTMR1 of a real log with a failed exit from boot services put in', () => {
  const records = logged('gcp-boot/cos.ccel', RTMR1);
  const digests = records.map((record) => digestOf(record, 'sha384'));
  const failure = hash('sha384', 'Exit Boot Services Returned with Failure', 'buffer');
  const expected = digests
    .toSpliced(-2, 0, failure)
    .reduce((value, digest) => hash('sha384', Buffer.concat([value, digest]), 'buffer'), new Uint8Array(48));
  expect(gcpRegisters(eventsOf(records, 'sha384'), 'retried').rtmr1).toBe(hex(expected));
});

it('gives PCR 2 of an older dstack image, whose events are those that the firmware suite maps there', () => {
  const path = 'eventlog/gcp-tpm.bin';
  const records = logged(path, 2);
  expect(gcpRegisters(eventsOf(records, 'sha256')).pcr2).toBe(replay(records, 'sha256'));
  expect(recordsOf(capture(path)).filter(isInPcr2)).toEqual(records);
});
