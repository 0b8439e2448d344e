import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse as parseToml } from 'smol-toml';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { parse } from 'yaml';
import { createGuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { attestedClient, machineOf, testApp } from '../support/development-kms.ts';
import { EVENT_HISTORIES, eventCase } from '../support/deploy/event-histories.ts';
import { keepGrowth } from '../support/kms/record-releases.ts';
import { Replica } from '../support/kms/replica.ts';
import { scratch } from '../support/native/addon.ts';
import { LISTED, observedWorkspace } from '../support/observed-kms.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const read = (path: string): string => readFileSync(join(import.meta.dirname, '../..', path), 'utf8');
const ALERTS = read('deploy/monitoring/alerts.yaml');
const { groups } = parse(ALERTS) as { groups: { rules: { alert?: string; expr: string }[] }[] };
const rules = groups.flatMap((group) => group.rules).filter(({ alert }) => alert !== undefined);
const { panels } = JSON.parse(read('deploy/monitoring/dashboard.json')) as {
  panels: { title: string; targets: { expr: string }[] }[];
};
/** A query of the dashboard, with "All" chosen everywhere. */
const forAll = (expr: string): string =>
  expr
    .replaceAll('$namespace', '.*')
    .replaceAll(/\$(job|instance)/g, '.+')
    .replaceAll('$__rate_interval', '1m');
const guideBlock = (language: string): string =>
  read('docs/guides/monitoring.md').split(`\`\`\`${language}\n`)[1]?.split('```')[0] ?? '';

/** Its complaints; "" when it succeeds. */
function promtool(args: readonly string[], input = ''): string {
  const { status, stdout, stderr } = spawnSync('promtool', args, { cwd: import.meta.dirname, input, encoding: 'utf8' });
  return status === 0 ? '' : `exit ${status}: ${stdout}${stderr}`;
}

/** Runs cases of `promtool test rules` that have a sample each minute. Returns its complaints. */
async function runCases(tests: readonly object[]): Promise<string> {
  const folder = await scratch();
  const cases = { rule_files: ['alerts.yaml'], tests: tests.map((one) => ({ interval: '1m', ...one })) };
  writeFileSync(join(folder, 'alerts.yaml'), ALERTS);
  writeFileSync(join(folder, 'cases.json'), JSON.stringify(cases));
  return promtool(['test', 'rules', join(folder, 'cases.json')]);
}

/** Returns a function that gives the values of a query. */
async function startPrometheus(cwd: string, config: string): Promise<(query: string) => Promise<number[]>> {
  writeFileSync(join(cwd, 'alerts.yaml'), ALERTS);
  writeFileSync(join(cwd, 'prometheus.yml'), `global: { scrape_interval: 1s }\n${config}`);
  const address = `127.0.0.1:${await sparePort()}`;
  const args = ['--config.file=prometheus.yml', '--storage.tsdb.path=data', `--web.listen-address=${address}`];
  const child = spawn('prometheus', args, { cwd, stdio: 'ignore' });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return async (query) => {
    const response = await fetch(`http://${address}/api/v1/query?query=${encodeURIComponent(query)}`);
    if (!response.ok) throw new Error(`${query}: ${await response.text()}`);
    const { data } = (await response.json()) as { data: { result: { value: [number, string] }[] } };
    return data.result.map(({ value }) => Number(value[1]));
  };
}

describe('with Prometheus', { timeout: 120_000 }, () => {
  beforeEach(({ task, skip }) => {
    task.meta.exercises = 'a real Prometheus';
    if (promtool(['--version']) === '') return;
    if (process.env['REQUIRE_DEVICES'] === '1') throw new Error('prometheus is not installed');
    skip('prometheus is not installed');
  });

  it('every alert fires when it should, and only then', () => {
    expect(promtool(['test', 'rules', 'alert-cases.yaml'])).toBe('');
    expect(read('test/deploy/alert-cases.yaml').match(/(?<=alertname=")\w+/g)).toEqual(rules.map(({ alert }) => alert));
  });

  it.each([
    ['DstackKmsRootKeysReleased', 'dstack_kms_releases_total', ',method="GetKmsKey",platform="tdx"'],
    ['DstackLogLinesDropped', 'dstack_log_lines_dropped_total', ''],
    ['DstackUncaughtErrors', 'dstack_uncaught_errors_total', ''],
  ])('%s reports each event once, whenever it is first scraped', async (alert, counter, labels) => {
    expect(await runCases(EVENT_HISTORIES.map((history) => eventCase(history, alert, counter, labels)))).toBe('');
  });

  it('no rule and no panel takes one job in two namespaces for one fleet', async () => {
    const byJob = ALERTS.match(/\b(by|on) \([^)]*\bjob\b[^)]*\)/g) ?? [];
    expect(new Set(byJob)).toEqual(new Set(['by (namespace, job)', 'on (namespace, job)']));
    for (const { expr } of panels.flatMap(({ targets }) => targets))
      expect(expr.match(/namespace=~"\$namespace", job=/g)?.length, expr).toBe(expr.match(/job=/g)?.length);

    const fleets = ['{job="kms",namespace="a"}', '{job="kms",namespace="b"}', '{job="kms"}'];
    const cases = Object.entries({
      'Ready KMS replicas': 'dstack_kms_ready',
      'TDX hosts by TCB outlook': 'dstack_kms_tcb_hosts',
    }).map(([name, metric]) => ({
      input_series: fleets.map((labels, n) => ({
        series: metric + labels.replace('}', ',instance="i"}'),
        values: `${n}`,
      })),
      promql_expr_test: [
        {
          expr: forAll(panels.find(({ title }) => title === name)?.targets[0]?.expr ?? ''),
          exp_samples: fleets.map((labels, value) => ({ labels, value })),
        },
      ],
    }));
    expect(await runCases(cases)).toBe('');
  });

  it('the guide scrapes KMS and agent, every panel has data, and alerts see an outage', async () => {
    const workspace = observedWorkspace();
    keepGrowth(workspace.keys, 0);
    const kms = await new Replica({ workspace }).spawn();
    const [directory, agentPort] = [agentDirectory(), await sparePort()];
    const sockets = parseToml(guideBlock('toml').replace('0.0.0.0', '127.0.0.1').replace('9464', String(agentPort)));
    const agent = createGuestAgentApp(directory.config(sockets), {
      engineSocket: join(directory.path, 'no-engine.sock'),
    });
    onTestFinished(() => agent.stop(0));
    await agent.start();
    expect(await agentClient(directory).status('/GetKey?path=private-name')).toBe(200);
    const onPort = async (path: string): Promise<string> =>
      (await fetch(`http://127.0.0.1:${agentPort}${path}`)).text();
    expect(await onPort('/GetKey')).toContain('not allowed on this socket');
    await onPort('/private-name');

    copyFileSync(join(workspace.keys, 'root-ca.crt'), join(workspace.directory, 'root-ca.crt'));
    const config = guideBlock('yaml')
      .replace('kms.example.com', 'localhost')
      .replace('10.0.0.1:8000', `127.0.0.1:${kms.port}`)
      .replace('10.0.1.1:9464', `127.0.0.1:${agentPort}`);
    const query = await startPrometheus(workspace.directory, config);
    const listed = await attestedClient(kms.port ?? 0, machineOf(LISTED));
    const unlisted = await attestedClient(kms.port ?? 0, machineOf(testApp('unlisted')));
    onTestFinished(() => [listed, unlisted].forEach((client) => client.close()));
    const patience = { timeout: 40_000, interval: 500 };
    let calls = 0;
    await vi.waitFor(async () => {
      calls++;
      for (const client of [listed, unlisted]) await client.call('GetKey', { name: 'private-name' });
      expect(await query('up')).toEqual([1, 1]);
      for (const { expr } of panels.flatMap(({ targets }) => targets)) {
        const values = await query(forAll(expr));
        expect([expr, values.some(Number.isFinite)]).toEqual([expr, true]);
      }
    }, patience);

    const [ofKms, ofAgent] = [(await listed.get('/metrics')).body.toString(), await onPort('/metrics')];
    for (const text of [ofKms, ofAgent]) {
      expect(promtool(['check', 'metrics'], text)).toBe('');
      expect(text).not.toContain('private-name');
    }
    expect(ofAgent).toContain('GuestAgent/GetKey",protocol="prpc",code="OK"} 1\n');
    expect(ofKms.split('\n')).toEqual(
      expect.arrayContaining([
        `dstack_calls_total{method="dstack.kms.v1.KMS/GetKey",protocol="prpc",code="OK"} ${calls}`,
        `dstack_call_duration_seconds_bucket{method="dstack.kms.v1.KMS/GetKey",le="30"} ${2 * calls}`,
        `dstack_kms_policy_duration_seconds_count{outcome="denied"} ${calls}`,
        'dstack_listener_in_use{resource="connections",caller="attested"} 2',
      ]),
    );
    for (const name of rules.flatMap(
      ({ expr }) => expr.match(/dstack_(?!kms_chain_|kms_peer_differences|kms_roots_backed_up|verifier_)\w+/g) ?? [],
    ))
      expect(ofKms).toMatch(new RegExp(`^${name}[ {]`, 'm'));
    expect(kms.log.filter(({ procedure }) => procedure === 'plain/metrics')).toEqual([]);

    const active = async (): Promise<unknown[]> =>
      (await Promise.all(rules.map(async ({ alert, expr }) => (await query(expr)).map(() => alert)))).flat();
    await vi.waitFor(async () => expect(await active()).toEqual([]), patience);
    await kms.kill('SIGKILL');
    await vi.waitFor(async () => expect(await active()).toEqual(['DstackDown', 'DstackKmsUnavailable']), patience);
  });
});
