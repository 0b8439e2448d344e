import type { GpuReading } from '../attestation/evidence/gpu-source.ts';
import { gauge, type Metric } from '../lib/metrics/metric.ts';
import type { GpuSample } from './gpu-sampler.ts';

/** The GPUs' figures under upstream's names (notes/guest-agent.md section 9.2). A missing figure has no sample. */
export function gpuMetrics({ gpus, error, ccReady, ccEnabled, ageMs }: GpuSample): readonly Metric[] {
  const perGpu = (name: string, help: string, figure: (gpu: GpuReading) => number | undefined): Metric => ({
    name: `dstack_gpu_${name}`,
    help,
    type: 'gauge',
    samples: gpus.flatMap((gpu) => {
      const value = figure(gpu);
      return value === undefined ? [] : [{ labels: labelsOf(gpu), value }];
    }),
  });
  return [
    gauge('dstack_gpu_nvml_up', '0 when the GPUs cannot be read; 1 also without GPUs.', Number(error === '')),
    gauge(
      'dstack_gpu_sample_age_seconds',
      'Age of the reading of the GPUs.',
      ageMs === undefined ? null : ageMs / 1000,
    ),
    gauge('dstack_gpu_cc_enabled', '1 when confidential mode is on.', flag(ccEnabled)),
    gauge('dstack_gpu_cc_ready', '1 when the confidential GPUs accept work.', flag(ccReady)),
    {
      name: 'dstack_gpu_info',
      help: "Always 1. Its label pci_dsn is the card's serial number, which the host reads too.",
      type: 'gauge',
      samples: gpus.map((gpu) => ({ labels: { ...labelsOf(gpu), pci_dsn: gpu.pciDsn ?? '' }, value: 1 })),
    },
    perGpu('utilization_percent', 'Share of the time in which the GPU computed.', (gpu) => gpu.utilizationGpu),
    perGpu(
      'memory_utilization_percent',
      'Share of the time in which its memory was busy.',
      (gpu) => gpu.utilizationMemory,
    ),
    perGpu('memory_total_bytes', 'Memory of the GPU.', (gpu) => gpu.memoryTotalBytes),
    perGpu('memory_used_bytes', 'Memory of the GPU in use.', (gpu) => gpu.memoryUsedBytes),
    perGpu('memory_free_bytes', 'Memory of the GPU not in use.', (gpu) => gpu.memoryFreeBytes),
    perGpu('temperature_celsius', 'Temperature of the GPU.', (gpu) => gpu.temperatureC),
    perGpu('power_usage_milliwatts', 'Power that the GPU draws.', (gpu) => gpu.powerUsageMw),
    perGpu('query_errors', 'Questions about the GPU that the driver did not answer.', (gpu) => gpu.errors.length),
  ];
}

function labelsOf({ index, uuid, pciBusId }: GpuReading): Record<string, string> {
  return { index: String(index), uuid, pci_bus_id: pciBusId };
}

function flag(value: boolean | undefined): number | null {
  return value === undefined ? null : Number(value);
}
