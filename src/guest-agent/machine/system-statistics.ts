import { cpus, loadavg, release, uptime } from 'node:os';
import { diskSpaceAt } from '../../lib/files/disk-space.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import type { Disk, Space, SystemFigures } from '../machine.ts';

/** Bytes. Hundreds of containers make a long table of mounts. */
const MAX_FILE_BYTES = 4 * 1024 * 1024;

/** @param dataDisks mount points to report, those that are none are left out */
export async function readSystem(dataDisks: readonly string[]): Promise<SystemFigures> {
  const [osRelease, cpuinfo, meminfo, mounts] = await Promise.all([
    textOf('/etc/os-release'),
    textOf('/proc/cpuinfo'),
    textOf('/proc/meminfo'),
    textOf('/proc/self/mounts'),
  ]);
  const os = assignments(osRelease);
  const bytes = memoryBytes(meminfo);
  const processors = cpus();
  const [total, available] = [bytes('MemTotal'), bytes('MemAvailable')];
  const [one = 0, five = 0, fifteen = 0] = loadavg().map((load) => Math.trunc(load * 100));
  return {
    osName: os.get('NAME') ?? '',
    osVersion: os.get('VERSION_ID') ?? '',
    kernelVersion: release(),
    cpuModel: `${processors[0]?.model ?? ''}${clockRate(cpuinfo)}`,
    cpus: processors.length,
    memory: { total, available, used: total - available, free: bytes('MemFree') },
    swap: spaceOf(bytes('SwapTotal'), bytes('SwapFree')),
    uptime: Math.trunc(uptime()),
    load: [one, five, fifteen],
    disks: await disksOf(mounts, dataDisks),
  };
}

/** A file that is missing counts as empty: statistics are not worth failing for. */
export async function textOf(path: string): Promise<string> {
  return readWholeFile(path, MAX_FILE_BYTES).then(
    (bytes) => bytes.toString('utf8'),
    () => '',
  );
}

/** In the form of upstream's agents; "" where the kernel does not tell, as on arm64. */
function clockRate(cpuinfo: string): string {
  const [, megahertz] = /^cpu MHz\s*: (\d+)/m.exec(cpuinfo) ?? [];
  return megahertz === undefined ? '' : ` @${megahertz} MHz`;
}

/** `KEY=value` lines; values may be quoted (os-release(5)). */
function assignments(text: string): ReadonlyMap<string, string> {
  const lines = [...text.matchAll(/^([A-Z_]+)=(["']?)(.*)\2$/gm)];
  return new Map(lines.map(([, key = '', , value = '']) => [key, value]));
}

/** Reads `Name:   123 kB` lines (proc_meminfo(5)). */
function memoryBytes(meminfo: string): (name: string) => number {
  const lines = [...meminfo.matchAll(/^(\w+): +(\d+) kB$/gm)];
  const found = new Map(lines.map(([, name = '', size]) => [name, Number(size) * 1024]));
  return (name) => found.get(name) ?? 0;
}

const spaceOf = (total: number, free: number): Space => ({ total, used: total - free, free });

async function disksOf(mounts: string, wanted: readonly string[]): Promise<Disk[]> {
  // The last mount on a directory hides those before it.
  const devices = new Map(mounts.split('\n').map((line) => line.split(' ', 2).toReversed() as [string, string]));
  const disks = await Promise.all(
    [...new Set(wanted)].toSorted().map(async (mountPoint): Promise<Disk[]> => {
      const device = devices.get(mountPoint.replaceAll(' ', '\\040'));
      const space = device === undefined ? null : await diskSpaceAt(mountPoint).catch(() => null);
      if (device === undefined || space === null) return [];
      return [{ name: device, mountPoint, total: space.total, free: space.free }];
    }),
  );
  return disks.flat();
}
