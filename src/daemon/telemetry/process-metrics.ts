import { gauge, type Metric } from '../../lib/metrics/metric.ts';

/** The main process metrics under prom-client's names, for the agent, which has no memory for that library. */
export function basicProcessMetrics(): readonly Metric[] {
  const { user, system } = process.cpuUsage();
  const { rss, heapUsed } = process.memoryUsage();
  return [
    { ...gauge('process_cpu_seconds_total', 'User and system CPU time.', (user + system) / 1e6), type: 'counter' },
    gauge('process_resident_memory_bytes', 'Resident memory.', rss),
    gauge('process_start_time_seconds', 'Start of the process, unix time.', Math.round(performance.timeOrigin / 1000)),
    gauge('nodejs_heap_size_used_bytes', 'JavaScript heap in use.', heapUsed),
  ];
}
