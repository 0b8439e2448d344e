import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { GpuSource } from '../../attestation/evidence/gpu-source.ts';
import { bootRecordEvidence, MAX_BOOT_RECORD } from '../../attestation/gpu/boot-record.ts';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { loadNative } from '../../native/loader.ts';
import { noGpuEvidence } from './no-gpus.ts';
import { encodeBundle, nvidiaEvidence } from './nvidia-bundle.ts';
import { pciSerialNumber } from './pci-serial.ts';

/** By NVML's number. The name is only a hint: verifiers take the model from the certificates. */
const ARCHITECTURES: Readonly<Record<number, string>> = { 9: 'HOPPER', 10: 'BLACKWELL', 13: 'RUBIN' };

/** Places in the measured image. No search path chooses the code whose answer the machine vouches for. */
export const GPU_DEFAULTS = {
  /** Exists while NVIDIA's driver is loaded. */
  driver: '/proc/driver/nvidia',
  /** Places of NVIDIA's tool, and of the driver's library. The first that exists is used. */
  nvattest: ['/usr/bin/nvattest', '/usr/local/bin/nvattest'],
  nvml: ['lib/x86_64-linux-gnu', 'lib/aarch64-linux-gnu', 'lib64', 'lib'].map((lib) => `/usr/${lib}/libnvidia-ml.so.1`),
  bootRecords: '/run/nvidia-gpu-attestation',
  /** Milliseconds after which a collection is given up. Callers leave earlier, at their own deadlines. */
  timeoutMs: 300_000,
  /** The same for a reading of their load. */
  figuresTimeoutMs: 20_000,
  /** Has a folder for each PCI device. */
  pciDevices: '/sys/bus/pci/devices',
};

/** The NVIDIA GPUs of this machine. They are looked for at each call: the driver may be loaded after the agent. */
export function deviceGpus(options = GPU_DEFAULTS): GpuSource {
  const { driver, nvattest, nvml, bootRecords, timeoutMs } = options;
  return {
    async collect(nonce) {
      if (!existsSync(driver)) throw noGpuEvidence("NVIDIA's driver is not loaded");
      const tool = nvattest.find((path) => existsSync(path));
      if (tool !== undefined) {
        const { askNvattest } = await import('./nvattest.ts');
        return (await askNvattest(tool, nonce, timeoutMs)).map(nvidiaEvidence);
      }
      const library = nvml.find((path) => existsSync(path));
      if (library === undefined) throw noGpuEvidence('this image has neither nvattest nor libnvidia-ml.so.1');
      return [nvidiaEvidence(await askNvml(library, nonce, timeoutMs))];
    },
    async bootRecord() {
      // A boot in Protected PCIe mode writes both files, and measures the first.
      const isPpcie = existsSync(join(bootRecords, 'ppcie-attestation.out'));
      const path = join(bootRecords, isPpcie ? 'ppcie-attestation.out' : 'attestation.out');
      // An unreadable record must not cost an application its keys or quotes. Verifiers refuse GPUs without one.
      const record = await readWholeFile(path, MAX_BOOT_RECORD).catch(() => new Uint8Array());
      return record.length === 0 ? null : bootRecordEvidence(record, isPpcie ? 'ppcie' : 'on');
    },
    async figures() {
      if (!existsSync(driver)) {
        if (!(await hasNvidiaCard(options.pciDevices))) return null;
        throw new EvidenceSourceError('DEVICE_ABSENT', 'NVIDIA driver is not loaded');
      }
      const library = nvml.find((path) => existsSync(path));
      if (library === undefined) throw new EvidenceSourceError('DEVICE_ABSENT', 'this image has no libnvidia-ml.so.1');
      const { readNvmlFigures } = await import('./nvml-figures.ts');
      const figures = await readNvmlFigures(library, options.figuresTimeoutMs);
      const gpus = await Array.fromAsync(figures.gpus, async (gpu) => ({
        ...gpu,
        pciDsn: await pciSerialNumber(options.pciDevices, gpu.pciBusId),
      }));
      return { ...figures, gpus };
    },
  };
}

/** A display or 3D controller of NVIDIA. */
async function hasNvidiaCard(pciDevices: string): Promise<boolean> {
  for (const device of await readdir(pciDevices).catch(() => [])) {
    const read = (name: string): Promise<string> => readFile(join(pciDevices, device, name), 'latin1').catch(() => '');
    if ((await read('vendor')).trim() === '0x10de' && (await read('class')).startsWith('0x03')) return true;
  }
  return false;
}

/**
 * Has the library of NVIDIA's driver collect a bundle of the GPUs. It cannot ask switches.
 * @throws EvidenceSourceError NOT_THIS_PLATFORM without GPUs in confidential mode; DEVICE_FAILED, DEVICE_TIMEOUT
 */
async function askNvml(libraryPath: string, nonce: Uint8Array, deadlineMs: number): Promise<Uint8Array> {
  try {
    const gpus = await loadNative().nvmlEvidence({ libraryPath, nonce, deadlineMs });
    const answers = gpus.map(({ architecture, ...signed }) => ({
      arch: ARCHITECTURES[architecture] ?? 'UNKNOWN',
      ...signed,
    }));
    return encodeBundle(nonce, answers);
  } catch (error) {
    throw error instanceof EvidenceSourceError && error.code === 'DEVICE_ABSENT' ? noGpuEvidence(error.message) : error;
  }
}
