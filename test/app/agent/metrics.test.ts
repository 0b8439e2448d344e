import { copyFileSync, writeFileSync } from 'node:fs';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { AgentOverrides } from '../../../src/app/agent/guest-agent.ts';
import { deviceGpus, GPU_DEFAULTS } from '../../../src/attester/gpu/device-gpus.ts';
import { cleanups } from '../../support/cleanups.ts';
import { machineOf, testApp } from '../../support/development-kms.ts';
import { buildLibrary } from '../../support/native/with-shim.ts';
import { agentDirectory, call, onSocket, startAgent } from '../../support/running-agent.ts';

const library = buildLibrary('fake-nvml');

async function start(gpus = 0, overrides: AgentOverrides = {}) {
  const socket = join(agentDirectory().path, 'guest.sock');
  const agent = await startAgent(
    { compose: { public_sysinfo: true } },
    { 'guest-api': { address: `unix:${socket}` }, default: { core: { simulator: { gpus } } } },
    overrides,
  );
  const { port } = (agent.listeners.external?.address ?? {}) as { port: number };
  return {
    agent,
    gpuInfo: async () => (await call(socket, 'http://localhost/api/GpuInfo?json', {})).json,
    /** Values by name with labels. */
    async metrics(): Promise<Record<string, number>> {
      const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      return Object.fromEntries([...text.matchAll(/^(\w.*) (\S+)$/gm)].map(([, name, value]) => [name, Number(value)]));
    },
  };
}

/** An agent on a machine whose GPUs are behind the imitation of NVML. */
function withNvml(mode: string): ReturnType<typeof start> {
  const { path } = agentDirectory();
  copyFileSync(library(), join(path, 'nvml.so'));
  writeFileSync(join(path, 'mode'), mode);
  cleanups.push(() => writeFileSync(join(path, 'mode'), ''));
  const gpus = deviceGpus({ ...GPU_DEFAULTS, driver: path, pciDevices: path, nvml: [join(path, 'nvml.so')] });
  const plain = { simulatorForm: false, measuresProvisioning: false, banner: [], collateral: null };
  return start(0, { platform: { evidence: machineOf(testApp('with GPUs')), gpus, ...plain } });
}

it('serves the metrics of dstack 0.6 beside the older ones', async () => {
  const found = await (await start()).metrics();
  const names = new Set(Object.keys(found).map((name) => name.replace(/\{.*/, '')));
  const expected = `info cpus memory_total_bytes memory_available_bytes memory_used_bytes memory_free_bytes
    swap_total_bytes swap_used_bytes swap_free_bytes uptime_seconds load1 load5 load15
    disk_total_bytes disk_free_bytes disk_used_bytes disk_used_ratio`.split(/\s+/);
  expect([...names].filter((name) => name.startsWith('dstack_guest_'))).toEqual(
    expected.map((name) => `dstack_guest_${name}`),
  );
  expect(found['dstack_guest_memory_total_bytes']).toBe(found['system_memory_total']);
  expect(found['dstack_guest_load1']).toBe(Number(found['system_load_average_1m']) / 100);
  expect(Math.abs(Number(found['dstack_guest_load15']) - Number(loadavg()[2]))).toBeLessThan(1);
  const ofDisk = (name: string): number =>
    Number(Object.entries(found).find(([key]) => key.startsWith(`dstack_guest_disk_${name}{name=`))?.[1]);
  expect(ofDisk('used_ratio')).toBe(ofDisk('used_bytes') / ofDisk('total_bytes'));
});

it('is empty without GPUs', async () => {
  const { gpuInfo, metrics } = await start();
  expect(await gpuInfo()).toEqual({ gpus: [], error: '', cc_ready: null, cc_enabled: null, sample_age_ms: null });
  expect(Object.entries(await metrics()).filter(([name]) => name.startsWith('dstack_gpu_'))).toEqual([
    ['dstack_gpu_nvml_up', 1],
  ]);
});

it('shows simulated GPUs', async () => {
  const gpus = (await (await start(2)).gpuInfo())['gpus'] as { uuid: string }[];
  expect(gpus).toMatchObject([{ pci_bus_id: '00000000:01:00.0', utilization_gpu: 0 }, { index: 1 }]);
  expect(new Set(gpus.map(({ uuid }) => uuid)).size).toBe(2);
});

it("gives the host and the scraper the driver's figures", async () => {
  const { gpuInfo, metrics } = await withNvml('');
  await expect.poll(gpuInfo, { timeout: 20_000 }).toMatchObject({
    error: '',
    cc_ready: true,
    cc_enabled: true,
    sample_age_ms: expect.any(Number),
    gpus: [
      { utilization_gpu: 0, memory_total_bytes: 80 * 2 ** 30, power_usage_mw: 70_100, errors: [] },
      { utilization_gpu: 37, power_usage_mw: null, errors: ['NVML, power: Not Supported (3)'] },
    ],
  });
  const second = '{index="1",uuid="GPU-5f9c0000-0000-0000-0000-000000000001",pci_bus_id="00000000:02:00.0"}';
  const found = await metrics();
  expect(found).toMatchObject({
    dstack_gpu_nvml_up: 1,
    dstack_gpu_cc_ready: 1,
    dstack_gpu_cc_enabled: 1,
    dstack_gpu_sample_age_seconds: expect.any(Number),
    [`dstack_gpu_info${second.replace('}', ',pci_dsn=""}')}`]: 1,
    [`dstack_gpu_utilization_percent${second}`]: 37,
    [`dstack_gpu_memory_utilization_percent${second}`]: 12,
    [`dstack_gpu_memory_total_bytes${second}`]: 80 * 2 ** 30,
    [`dstack_gpu_memory_used_bytes${second}`]: 9 * 2 ** 30,
    [`dstack_gpu_memory_free_bytes${second}`]: 70 * 2 ** 30,
    [`dstack_gpu_temperature_celsius${second}`]: 41,
    [`dstack_gpu_query_errors${second}`]: 1,
  });
  expect(Object.keys(found)).not.toContain(`dstack_gpu_power_usage_milliwatts${second}`);
});

it('gives keys, quotes and the other metrics while a GPU hangs', async () => {
  const { agent, metrics } = await withNvml('hung');
  const scrapes = Promise.all(Array.from({ length: 12 }, metrics));
  expect((await onSocket(agent, '/GetKey', { path: 'a' })).json).toHaveProperty('key');
  for (const found of await scrapes)
    expect(found).toMatchObject({ dstack_gpu_nvml_up: 0, dstack_guest_cpus: expect.any(Number) });
  expect((await onSocket(agent, '/GetQuote')).json).toHaveProperty('quote');
});
