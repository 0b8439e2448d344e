import { gauge, type Labels, type Metric } from '../lib/metrics/metric.ts';
import type { Disk, SystemFigures } from './machine.ts';

/** The machine's figures under the names that existing dashboards read (notes/guest-agent.md section 9.2). */
export function systemMetrics(system: SystemFigures): readonly Metric[] {
  return [...guestMetrics(system), ...olderMetrics(system)];
}

/** The names of dstack 0.6. */
function guestMetrics(system: SystemFigures): readonly Metric[] {
  const { memory, swap, load } = system;
  const perDisk = diskGauge(system.disks);
  return [
    fact('dstack_guest_info', 'Operating system, kernel and processor.', {
      os_name: system.osName,
      os_version: system.osVersion,
      kernel_version: system.kernelVersion,
      cpu_model: system.cpuModel,
    }),
    gauge('dstack_guest_cpus', 'Logical processors.', system.cpus),
    gauge('dstack_guest_memory_total_bytes', 'Memory in all.', memory.total),
    gauge('dstack_guest_memory_available_bytes', 'Memory that can be had without swapping.', memory.available),
    gauge('dstack_guest_memory_used_bytes', 'Memory in use.', memory.used),
    gauge('dstack_guest_memory_free_bytes', 'Memory not in use at all.', memory.free),
    gauge('dstack_guest_swap_total_bytes', 'Swap space in all.', swap.total),
    gauge('dstack_guest_swap_used_bytes', 'Swap space in use.', swap.used),
    gauge('dstack_guest_swap_free_bytes', 'Swap space not in use.', swap.free),
    gauge('dstack_guest_uptime_seconds', 'Time since boot.', system.uptime),
    gauge('dstack_guest_load1', 'Load average over 1 minute.', load[0] / 100),
    gauge('dstack_guest_load5', 'Load average over 5 minutes.', load[1] / 100),
    gauge('dstack_guest_load15', 'Load average over 15 minutes.', load[2] / 100),
    perDisk('dstack_guest_disk_total_bytes', 'Size of the disk.', ({ total }) => total),
    perDisk('dstack_guest_disk_free_bytes', 'Free space on the disk.', ({ free }) => free),
    perDisk('dstack_guest_disk_used_bytes', 'Used space on the disk.', ({ total, free }) => total - free),
    perDisk('dstack_guest_disk_used_ratio', 'Used share of the disk, 0 to 1.', usedRatio),
  ];
}

/** The names of dstack 0.5. The loads stay times 100, which existing alerts compare with. */
function olderMetrics(system: SystemFigures): readonly Metric[] {
  const { memory, swap, load } = system;
  const perDisk = diskGauge(system.disks);
  return [
    fact('system_os_name', 'Operating system name', { os_name: system.osName }),
    fact('system_os_version', 'Operating system version', { os_version: system.osVersion }),
    fact('system_kernel_version', 'Kernel version', { kernel_version: system.kernelVersion }),
    fact('system_cpu_model', 'CPU model information', { cpu_model: system.cpuModel }),
    gauge('system_num_cpus', 'Number of logical CPUs', system.cpus),
    gauge('system_memory_total', 'Total memory in bytes', memory.total),
    gauge('system_memory_available', 'Available memory in bytes', memory.available),
    gauge('system_memory_used', 'Used memory in bytes', memory.used),
    gauge('system_memory_free', 'Free memory in bytes', memory.free),
    gauge('system_swap_total', 'Total swap in bytes', swap.total),
    gauge('system_swap_used', 'Used swap in bytes', swap.used),
    gauge('system_swap_free', 'Free swap in bytes', swap.free),
    gauge('system_uptime', 'System uptime in seconds', system.uptime),
    gauge('system_load_average_1m', 'System load average (1 minute), times 100', load[0]),
    gauge('system_load_average_5m', 'System load average (5 minutes), times 100', load[1]),
    gauge('system_load_average_15m', 'System load average (15 minutes), times 100', load[2]),
    perDisk('disk_total_size', 'Disk total size in bytes', ({ total }) => total),
    perDisk('disk_free_size', 'Disk free size in bytes', ({ free }) => free),
    perDisk('disk_used_size', 'Disk used size in bytes', ({ total, free }) => total - free),
    perDisk('disk_usage_percentage', 'Disk usage percentage', (disk) => usedRatio(disk) * 100),
  ];
}

function diskGauge(disks: readonly Disk[]): (name: string, help: string, value: (disk: Disk) => number) => Metric {
  return (name, help, value) => ({
    name,
    help,
    type: 'gauge',
    samples: disks.map((disk) => ({ labels: { name: disk.name, mount_point: disk.mountPoint }, value: value(disk) })),
  });
}

function usedRatio({ total, free }: Disk): number {
  return total === 0 ? 0 : (total - free) / total;
}

/** A text as a metric: in a label, with the value 1. */
function fact(name: string, help: string, labels: Labels): Metric {
  return { name, help, type: 'gauge', samples: [{ labels, value: 1 }] };
}
