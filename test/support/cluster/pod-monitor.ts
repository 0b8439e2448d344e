import { spawn } from 'node:child_process';
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, stringify } from 'yaml';
import { cleanups } from '../cleanups.ts';
import { run } from './programs.ts';

/** Free, in the node's own network. */
const ADDRESS = '127.0.0.1:9090';

/** Stands in for the Prometheus operator: starts a real Prometheus on a PodMonitor. Returns a function for queries. */
export async function startPrometheus(podMonitor: string): Promise<(query: string) => Promise<string[]>> {
  const { metadata, spec } = parse(podMonitor);
  const [{ port, path, scheme, tlsConfig, relabelings }] = spec.podMetricsEndpoints;
  const folder = mkdtempSync(join(tmpdir(), 'prometheus-'));
  const { name, key } = tlsConfig.ca.configMap;
  writeFileSync(join(folder, 'ca.pem'), JSON.parse(await run('kubectl', 'get', 'configmap', name, '-ojson')).data[key]);
  const label = Object.entries(spec.selector.matchLabels)
    .map((pair) => pair.join('='))
    .join();
  // Debian's Prometheus cannot discover pods.
  const addresses = `-ojsonpath={range .items[*]}{.status.podIP}:{.spec.containers[*].ports[?(@.name=="${port}")].containerPort}{" "}{end}`;
  const targets = (await run('kubectl', 'get', 'pods', '-n', metadata.namespace, '-l', label, addresses))
    .trim()
    .split(' ');
  const job = {
    job_name: 'monitor',
    scrape_interval: '3s',
    scheme,
    metrics_path: path,
    tls_config: { ca_file: 'ca.pem', server_name: tlsConfig.serverName },
    static_configs: [{ targets }],
    relabel_configs: relabelings.map(({ targetLabel, ...rest }: Record<string, string>) => ({
      ...rest,
      target_label: targetLabel,
    })),
  };
  writeFileSync(join(folder, 'prometheus.yml'), stringify({ scrape_configs: [job] }));
  const args = ['--config.file=prometheus.yml', '--storage.tsdb.path=data', `--web.listen-address=${ADDRESS}`];
  const child = spawn('prometheus', [...args, '--log.level=error'], { cwd: folder, stdio: 'inherit' });
  cleanups.push(() => void child.kill());
  return async (query) => {
    const response = await fetch(`http://${ADDRESS}/api/v1/query?query=${encodeURIComponent(query)}`);
    const { data } = (await response.json()) as { data: { result: { value: [number, string] }[] } };
    return data.result.map(({ value }) => value[1]);
  };
}
