import type { AppCompose } from '../../guest-agent/app-compose.js';
import type { Containers } from '../../guest-agent/containers.js';
import type { Machine } from '../../guest-agent/machine.js';
import { systemMetrics } from '../../guest-agent/system-metrics.js';
import { logsUrl } from '../../handlers/plain/logs-url.js';
import { metricsUrl } from '../../handlers/plain/metrics-url.js';
import type { PlainRoute } from '../../http/plain-route.js';
import { metricsText } from '../../metrics/metric.js';

export interface PublicUrlsOptions extends Pick<Machine, 'readSystem'>, Pick<Containers, 'logs'> {
  readonly compose: Pick<AppCompose, 'publicLogs' | 'publicSysinfo'>;
  /** Unix seconds. */
  readonly clock: () => number;
}

/**
 * URLs of the external listener that exist only if the compose file opens them. It is measured, so the host cannot (spec/guest-agent.md
 * section 9).
 */
export function publicUrls({ compose, readSystem, logs, clock }: PublicUrlsOptions): readonly PlainRoute[] {
  const metrics = { text: async () => metricsText(systemMetrics(await readSystem())) };
  return [
    ...(compose.publicSysinfo ? [metricsUrl(metrics)] : []),
    ...(compose.publicLogs ? [logsUrl(logs, clock)] : []),
  ];
}
