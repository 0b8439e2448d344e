import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { SILENT } from '../../../src/lib/log/log.ts';
import { cleanups } from '../../support/cleanups.ts';
import { agentLoad, failedCalls, grpcLoad, type Load, moreCalls } from '../../support/cluster/load.ts';
import { eventually, inRepository, run } from '../../support/cluster/programs.ts';
import { rootOf } from '../../support/cluster/root.ts';
import { Replica } from '../../support/kms/replica.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { call } from '../../support/running-agent.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';

const PROXY = '127.0.0.9';
const VISITOR = '127.0.0.77';

/** A replica with its policy service, and every peer that its log has named. */
async function replica(port: number, core: object = {}) {
  const policy = new PolicyService();
  policy.withoutAuthorize = 404;
  cleanups.push(() => policy.stop());
  const peers = new Set<string>();
  const info = (fields: object): void => void ('peer' in fields && peers.add(String(fields.peer)));
  const started = await Replica.start({
    overrides: { log: { ...SILENT, info } },
    listen: {
      listeners: {
        default: { address: '127.0.0.1', port, proxy_protocol: true, trusted_proxies: [PROXY] },
        guest: { alt_names: ['kms.example.com', '127.0.0.1'] },
      },
    },
    core: {
      handover: 'insecure-always',
      auth_api: { type: 'webhook', webhook: { url: await policy.start() } },
      onboard: { address: '127.0.0.1', port, auto_bootstrap_domain: `kms-${port}.example.com` },
      ...core,
    },
  });
  return Object.assign(started, { service: policy, peers });
}

/** Three replicas behind the shipped configuration, with faster checks. The third cannot join while its policy service fails. */
async function cluster(change: (config: string) => string = (config) => config) {
  const [front, ...ports] = [await sparePort(), await sparePort(), await sparePort(), await sparePort()];
  const first = await replica(ports[0]);
  const root = await rootOf(first, ports[0]);
  const file = join(first.workspace.directory, 'haproxy.cfg');
  const config = readFileSync(inRepository('deploy/kms/balancer/haproxy.cfg'), 'utf8')
    .replace('bind :8000', `bind 127.0.0.1:${front}\n  source ${PROXY}\n  log stdout format raw daemon notice`)
    .replace('inter 2s', 'inter 1s')
    .replaceAll(/kms-(\d)\.example\.com:8000/g, (_, n) => `127.0.0.1:${ports[n - 1]}`);
  writeFileSync(file, change(config));
  const haproxy = spawn('haproxy', ['-db', '-f', file], { stdio: ['ignore', 'pipe', 'ignore'] });
  cleanups.push(() => void haproxy.kill());
  let log = '';
  haproxy.stdout.on('data', (chunk: Buffer) => (log += chunk.toString()));
  const marked = (n: number, state: 'UP' | 'DOWN'): Promise<void> =>
    eventually(() => expect([...log.matchAll(new RegExp(`kms-${n} is (\\w+)`, 'g'))].at(-1)?.[1] ?? 'UP').toBe(state));
  const url = `https://127.0.0.1:${front}`;
  await eventually(() => call(null, `${url}/ready`));
  const joining = { join: [url], expected_root: root.publicKey };
  const second = await replica(ports[1], joining);
  await eventually(() => expect(second.app.life).toBe('serving'));
  const third = await replica(ports[2], joining);
  third.service.status = 503;
  return { url, front, ports, root, first, second, third, marked };
}

test('no call fails behind HAProxy while a replica joins, is sick, drains or stops', async () => {
  const { url, front, ports, root, first, second, third, marked } = await cluster();
  const balanced = (): Load => grpcLoad(root, 'kms.example.com', `127.0.0.1:${front}`);
  await marked(2, 'UP');
  const direct = grpcLoad(root, 'kms.example.com', ...ports.map((port) => `127.0.0.1:${port}`));
  const loads = [await agentLoad(url, root, first), balanced(), direct];
  await moreCalls(loads);
  expect(third.app.life).toBe('onboarding');
  third.service.status = null;
  await eventually(() => expect(third.app.life).toBe('serving'));
  await marked(3, 'UP');

  second.service.status = 503;
  await marked(2, 'DOWN');
  // Clients that were connected to it must finish their calls elsewhere, before it recovers.
  expect(await failedCalls(loads.splice(1, 1, balanced()))).toEqual([]);
  second.service.status = null;
  await marked(2, 'UP');

  await call(join(first.workspace.directory, 'admin.sock'), 'http://localhost/prpc/Drain', {});
  await marked(1, 'DOWN');
  const drainedAt = direct.outcomes.length;
  await moreCalls(loads);
  expect(direct.outcomes.slice(0, drainedAt)).toContain(`ok 127.0.0.1:${ports[0]}`);
  expect(direct.outcomes.slice(drainedAt)).not.toContain(`ok 127.0.0.1:${ports[0]}`);
  await first.app.stop(10_000);
  await moreCalls(loads, 6);
  expect(await failedCalls(loads)).toEqual([]);

  await run('curl', '-fsk', '--noproxy', '*', '--interface', VISITOR, `${url}/prpc/GetMeta`);
  expect([...second.peers, ...third.peers]).toContainEqual(expect.stringContaining(VISITOR));
});

test('the agent loses no call to a joining replica that the balancer does not check', async () => {
  const { url, root, first, third } = await cluster((config) => config.replace(/ check check-.*/, ''));
  const loads = [await agentLoad(url, root, first)];
  await moreCalls(loads);
  expect(await failedCalls(loads)).toEqual([]);
  expect(third.app.life).toBe('onboarding');
});
