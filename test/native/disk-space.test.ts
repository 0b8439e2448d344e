import { describe, expect, it } from 'vitest';
import { readSystem } from '../../src/guest-agent/machine/system-statistics.ts';
import { SegmentFiles } from '../../src/kms/audit/segment-files.ts';
import { freeBytesAt } from '../../src/kms/store/disk-probes.ts';
import { diskSpaceOf } from '../../src/lib/files/disk-space.ts';
import { mountDevices } from '../support/native/fuse/mounted.ts';

const MIB = 2 ** 20;

describe('on a file system with blocks of 4 KiB and transfers of 1 MiB', () => {
  const devices = mountDevices('statfs');

  it('the audit log counts its free space in blocks', async () => {
    const lockFile = (): never => expect.unreachable('nothing is written');
    const store = new SegmentFiles({ directory: devices.path(), segmentBytes: MIB, lockFile });
    expect((await store.usage()).free).toBe(40 * MIB);
  });

  it('so does the check of a folder that is yet to be made', async () => {
    expect(await freeBytesAt(devices.path('new'))).toBe((process.geteuid?.() === 0 ? 48 : 40) * MIB);
  });

  it("so do the agent's statistics", async () => {
    expect((await readSystem([devices.path()])).disks).toMatchObject([{ total: 64 * MIB, free: 40 * MIB }]);
  });
});

it('counts in bsize under a Node that gives no frsize', () => {
  const figures = { type: 0, bsize: 512, blocks: 8, bfree: 4, bavail: 2, files: 1, ffree: 0 };
  expect(diskSpaceOf(figures)).toEqual({ total: 4096, free: 1024, freeForRoot: 2048, isOutOfInodes: true });
});
