import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';
import { deviceGpus, GPU_DEFAULTS } from '../../../src/attester/gpu/device-gpus.ts';
import { scratch } from '../../support/native/addon.ts';
import { buildLibrary } from '../../support/native/with-shim.ts';

const library = buildLibrary('fake-nvml');
let folder = '';
const at = (...names: string[]): string => join(folder, ...names);
beforeEach(async () => {
  folder = await scratch();
  copyFileSync(library(), at('nvml.so'));
});

function figures(mode = '', changes: Partial<typeof GPU_DEFAULTS> = {}) {
  writeFileSync(at('mode'), mode);
  const places = { driver: folder, nvml: [at('nvml.so')], pciDevices: at('pci') };
  return deviceGpus({ ...GPU_DEFAULTS, ...places, ...changes }).figures();
}

const SAME = {
  utilizationMemory: 12,
  memoryTotalBytes: 80 * 2 ** 30,
  memoryUsedBytes: 9 * 2 ** 30,
  memoryFreeBytes: 70 * 2 ** 30,
  temperatureC: 41,
};
const FIRST = {
  ...SAME,
  index: 0,
  uuid: 'GPU-5f9c0000-0000-0000-0000-000000000000',
  pciBusId: '00000000:01:00.0',
  pciDsn: '',
  utilizationGpu: 0,
  powerUsageMw: 70_100,
  errors: [],
};
const SECOND = {
  ...SAME,
  index: 1,
  uuid: 'GPU-5f9c0000-0000-0000-0000-000000000001',
  pciBusId: '00000000:02:00.0',
  pciDsn: '',
  utilizationGpu: 37,
  errors: ['NVML, power: Not Supported (3)'],
};

it('reads every GPU, and leaves out what the driver does not answer', async () => {
  expect(await figures()).toEqual({ gpus: [FIRST, SECOND], ccReady: true, ccEnabled: true });
  expect(await figures('off')).toEqual({ gpus: [FIRST, SECOND], ccEnabled: false });
});

it('does not load the library into this process', async () => {
  await figures();
  expect(readFileSync('/proc/self/maps', 'latin1')).not.toContain(folder);
});

it('reads the others when one GPU is lost', async () => {
  const lost = { index: 0, uuid: '', pciBusId: '', pciDsn: '', errors: ['NVML, device: GPU is lost (15)'] };
  expect((await figures('lost'))?.gpus).toEqual([lost, SECOND]);
});

it('survives a library that hangs, crashes or has no driver', async () => {
  await expect(figures('hung', { figuresTimeoutMs: 300 })).rejects.toMatchObject({ code: 'DEVICE_TIMEOUT' });
  await expect(figures('crash')).rejects.toThrow('the process that asks NVML failed (SIGABRT)');
  await expect(figures('no driver')).rejects.toThrow('NVML, initialising: Driver Not Loaded (9)');
  await expect(figures('', { nvml: ['/nowhere'] })).rejects.toThrow('no libnvidia-ml.so.1');
});

it('tells a machine without GPUs from one without their driver', async () => {
  const plug = (device: string, vendor: string, kind: string): void => {
    mkdirSync(at('pci', device), { recursive: true });
    writeFileSync(at('pci', device, 'vendor'), `${vendor}\n`);
    writeFileSync(at('pci', device, 'class'), `${kind}\n`);
  };
  const driver = '/nowhere';
  expect(await figures('', { driver })).toBeNull();
  plug('0000:00:01.0', '0x1234', '0x030000');
  plug('0000:00:02.0', '0x10de', '0x068000');
  expect(await figures('', { driver })).toBeNull();
  plug('0000:01:00.0', '0x10de', '0x030200');
  await expect(figures('', { driver })).rejects.toThrow('NVIDIA driver is not loaded');
});
