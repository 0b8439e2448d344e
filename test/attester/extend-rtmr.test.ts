import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { extendRtmr, type RtmrOptions } from '../../src/attester/tdx-device.ts';
import type { DeviceExtendRequest, SysfsExtendRequest } from '../../src/native/binding.ts';
import { scratch } from '../support/native/addon.ts';

const digest = new Uint8Array(48).fill(7);

/** Records whether sysfs or the device was used. */
async function setup(): Promise<{
  readonly options: RtmrOptions;
  readonly calls: (SysfsExtendRequest | DeviceExtendRequest)[];
  readonly root: string;
}> {
  const root = await scratch();
  const calls: (SysfsExtendRequest | DeviceExtendRequest)[] = [];
  const record = async (request: SysfsExtendRequest | DeviceExtendRequest): Promise<null> => {
    calls.push(request);
    return null;
  };
  const native = { sysfsExtendRtmr: record, tdxExtendRtmr: record };
  return {
    root,
    calls,
    options: {
      native,
      paths: { rtmrSysfs: join(root, 'measurements'), rtmrSysfsOverride: null, tdxGuest: join(root, 'tdx_guest') },
      times: { extendDeadlineMs: 100 },
    },
  };
}

async function addSysfs(folder: string): Promise<void> {
  await mkdir(folder);
  await writeFile(join(folder, 'rtmr3:sha384'), '');
}

describe('extendRtmr', () => {
  test('prefers sysfs', async () => {
    const { options, calls } = await setup();
    await addSysfs(options.paths.rtmrSysfs);
    await writeFile(options.paths.tdxGuest, '');
    await extendRtmr(options, 3, digest);
    expect(calls).toEqual([{ directory: options.paths.rtmrSysfs, index: 3, digest, deadlineMs: 100 }]);
  });

  test('takes the device where sysfs has no such register', async () => {
    const { options, calls } = await setup();
    await mkdir(options.paths.rtmrSysfs);
    await writeFile(options.paths.tdxGuest, '');
    await extendRtmr(options, 3, digest);
    expect(calls).toEqual([{ devicePath: options.paths.tdxGuest, index: 3, digest, deadlineMs: 100 }]);
  });

  test('an override decides, and is never replaced by a default', async () => {
    const { options, calls, root } = await setup();
    await addSysfs(options.paths.rtmrSysfs);
    const overridden = (rtmrSysfsOverride: string): RtmrOptions => ({
      ...options,
      paths: { ...options.paths, rtmrSysfsOverride },
    });
    const sysfsOverride = join(root, 'elsewhere');
    await expect(extendRtmr(overridden(sysfsOverride), 3, digest)).rejects.toMatchObject({ code: 'DEVICE_ABSENT' });
    await expect(extendRtmr(overridden('relative'), 3, digest)).rejects.toMatchObject({
      code: 'DEVICE_FAILED',
    });
    await expect(extendRtmr(overridden(`/${'x'.repeat(239)}`), 3, digest)).rejects.toMatchObject({
      code: 'DEVICE_FAILED',
    });
    expect(calls).toEqual([]);
    await addSysfs(sysfsOverride);
    await extendRtmr(overridden(sysfsOverride), 3, digest);
    expect(calls).toEqual([{ directory: sysfsOverride, index: 3, digest, deadlineMs: 100 }]);
  });

  test('with neither, there is no device', async () => {
    const { options } = await setup();
    await expect(extendRtmr(options, 3, digest)).rejects.toMatchObject({ code: 'DEVICE_ABSENT' });
  });
});
