import type { AppCompose } from '../../guest-agent/app-compose.js';
import type { Containers } from '../../guest-agent/containers.js';
import { gpuMetrics } from '../../guest-agent/gpu-metrics.js';
import type { GpuSample } from '../../guest-agent/gpu-sampler.js';
import type { Machine } from '../../guest-agent/machine.js';
import { systemMetrics } from '../../guest-agent/system-metrics.js';
import { logsUrl } from '../../guest-agent/handlers/logs-url.js';
import { metricsUrl } from '../../http/rest/metrics-url.js';
import type { PlainRoute } from '../../http/rest/plain-route.js';
import { metricsText } from '../../lib/metrics/metric.js';

export interface PublicUrlsOptions extends Pick<Machine, 'readSystem'>, Pick<Containers, 'logs'> {
  readonly compose: Pick<AppCompose, 'publicLogs' | 'publicSysinfo'>;
  readonly sampleGpus: () => Promise<GpuSample>;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * URLs of the external listener that exist only if the compose file opens them. It is measured, so the host cannot (spec/guest-agent.md
 * section 9).
 */
export function publicUrls({ compose, readSystem, sampleGpus, logs, clock }: PublicUrlsOptions): readonly PlainRoute[] {
  const metrics = {
    async text() {
      const [system, gpus] = await Promise.all([readSystem(), sampleGpus()]);
      return metricsText([...systemMetrics(system), ...gpuMetrics(gpus)]);
    },
  };
  return [
    ...(compose.publicSysinfo ? [metricsUrl(metrics)] : []),
    ...(compose.publicLogs ? [logsUrl(logs, clock)] : []),
  ];
}
