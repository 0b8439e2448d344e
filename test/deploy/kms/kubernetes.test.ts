import { hash, randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { Agent, request } from 'undici';
import { expect, onTestFinished, test } from 'vitest';
import { parse as parseYaml } from 'yaml';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { installExample, linesOf } from '../../support/cluster/example.ts';
import { loadImage, makeImage } from '../../support/cluster/images.ts';
import { agentLoad, failedCalls, grpcLoad, moreCalls, repeat } from '../../support/cluster/load.ts';
import { startPrometheus } from '../../support/cluster/pod-monitor.ts';
import { eventually, inRepository, run } from '../../support/cluster/programs.ts';
import { type Root, rootOf } from '../../support/cluster/root.ts';
import { Replica, replicaWorkspace, STANDALONE } from '../../support/kms/replica.ts';
import { proxyService, readyEndpoints } from '../../support/cluster/service-proxy.ts';
import { blocksOf } from '../../support/page.ts';
import { PolicyService } from '../../support/policy-service.ts';
import { eitherCall } from '../../support/kms/either-call.ts';

const NODE = process.env['NODE_ADDRESS'] ?? '';
if (process.env['KUBECONFIG'] !== '/run/node/kubeconfig') throw new Error('run this with npm test -- cluster');
const OUTSIDE_PORT = 9000;
const SERVICE_PORT = 9001;
const NAME = 'kms.default.svc';
const SERVICES = ['payments', 'orders'];
const CALL = /^(got the stamp|failed)/;
const RENEWAL = /SVID received/;
const ADMIN_TOKEN = randomBytes(32).toString('hex');
const guideValues = String(blocksOf('docs/guides/kubernetes.md', 'Network policy, monitor and admin port')[0]?.text);
const guideAdmin = String(blocksOf('docs/guides/operations.md').find(({ language }) => language === 'toml')?.text);
const folder = mkdtempSync(join(tmpdir(), 'cluster-'));
const rootCa = join(folder, 'root-ca.crt');

/** The shipped kms.toml, filled in, with simulated hardware. */
async function configuredImage(root: Root, policyUrl: string): Promise<string> {
  const { directory, core } = replicaWorkspace();
  const { image, evidence, attestation } = core;
  const shipped = readFileSync(inRepository('deploy/kms/kubernetes/kms.toml'), 'utf8')
    .replace('<root public key>', root.publicKey)
    .replaceAll('<KMS outside the cluster>:8000', `${NODE}:${OUTSIDE_PORT}`)
    .replace('<KMS outside the cluster>', NODE)
    .replace('<DNS name that clients use for this KMS>', NODE)
    .replaceAll('<namespace>', 'default')
    .replace('https://<policy service>', policyUrl)
    .replace(/^webhook\.ca = """[^"]*"""/m, '')
    .replace(/^agent_address .*/m, '');
  const admin = guideAdmin.replace('<SHA-256 of the token>', hash('sha256', ADMIN_TOKEN));
  // So that certificates run out during the roll.
  const identity = { svid_lifetime: 20 };
  const config = mergeDocuments(parse(shipped + admin), {
    core: { image, evidence, attestation, identity, auth_api: { insecure_allow_http: true } },
  });
  writeFileSync(join(directory, 'kms.toml'), stringify(config).replaceAll(directory, '/etc/kms'));
  await makeImage('kms', `oci-archive:${inRepository('build/cluster/kms.tar')}`, [directory, '/etc/kms']);
  return loadImage('kms');
}

/** One prpc call on a new connection, without retries. Fails unless certificate and key come from `root`. */
async function expectKey(root: Root, host: string, port: number): Promise<void> {
  const dispatcher = new Agent({ connect: { ...root.client, ca: root.pem, servername: NAME } });
  try {
    const options = { dispatcher, method: 'POST', body: '{"name":"load"}' };
    const { body } = await request(`https://${host}:${port}/prpc/GetKey?json`, options);
    expect(await body.json()).toMatchObject({ key: root.key });
  } finally {
    await dispatcher.close();
  }
}

/** Waits until there are exactly three pods, checks each, and returns their addresses. */
async function threePods(root: Root): Promise<readonly string[]> {
  await run('kubectl', 'rollout', 'status', 'deployment/kms', '--timeout=4m');
  const restarts = '-ojsonpath={.items[*].status.containerStatuses[*].restartCount}';
  await eventually(async () =>
    expect(await run('kubectl', 'get', 'pods', '-lapp.kubernetes.io/name=dstack-kms', restarts)).toBe('0 0 0'),
  );
  await eventually(async () => expect(await readyEndpoints('kms')).toHaveLength(3));
  const pods = await readyEndpoints('kms');
  for (const { host, port } of pods) await expectKey(root, host, port);
  return pods.map(({ host }) => host);
}

async function expectNoLostCall(app: string, since: Date): Promise<void> {
  // By the third renewal, the certificate from before the roll has expired.
  await eventually(async () => expect((await linesOf(app, 'agent', RENEWAL, since)).length).toBeGreaterThan(2));
  const calls = await linesOf(app, app, CALL, since);
  const failed = calls.filter((line) => line.startsWith('failed'));
  const renewals = await linesOf(app, 'agent', RENEWAL, since);
  process.stdout.write(`${app}: ${failed.length} of ${calls.length} calls failed, with ${renewals.length} renewals\n`);
  expect(failed).toEqual([]);
  expect(calls.length).toBeGreaterThan(30);
  expect(new Set(calls).size).toBe(1);
}

async function expectStrangerRefused(id: string | undefined, since: Date): Promise<void> {
  await run('kubectl', 'rollout', 'status', 'deployment/stranger', '--timeout=4m');
  const refusal = new RegExp(`^refused spiffe://.*/app/${id}$`);
  for (const name of SERVICES) {
    await eventually(async () => expect(await linesOf(name, name, refusal, since)).not.toEqual([]));
    const calls = await linesOf('stranger', name, CALL);
    expect(calls.filter((line) => !line.startsWith('failed'))).toEqual([]);
    process.stdout.write(`the stranger's copy of ${name}: all ${calls.length} calls failed\n`);
  }
}

async function expectAdminPort(host: string): Promise<void> {
  const status = (token: string | null): Promise<object> =>
    eitherCall({ config: null, address: `https://${host}:8001`, token, rootCa })('GetStatus');
  await expect(status(ADMIN_TOKEN)).resolves.not.toEqual({});
  for (const token of [null, 'x'.repeat(64)]) await expect(status(token)).rejects.toThrow('wants the token');
}

async function expectScrapes(release: readonly string[]): Promise<void> {
  await run('kubectl', 'create', 'configmap', 'kms-root', '--from-file', rootCa);
  const monitor = ['--set=podMonitor.enabled=true', '--show-only=templates/pod-monitor.yaml'];
  const query = await startPrometheus(await run('helm', 'template', ...release, ...monitor));
  await eventually(async () => expect(await query('dstack_kms_ready{job=~".*dstack-kms.*"}')).toEqual(['1', '1', '1']));
}

test(
  'three pods of the chart join, serve the example and roll under load with one root',
  { timeout: 1_200_000 },
  async () => {
    const policy = new PolicyService();
    policy.withoutAuthorize = 404;
    const url = await policy.start(NODE);
    onTestFinished(() => policy.stop());
    const outside = await Replica.start({
      listen: { rpc: { port: OUTSIDE_PORT } },
      overrides: {},
      core: {
        auth_api: { type: 'webhook', webhook: { url }, insecure_allow_http: true },
        handover: 'insecure-always',
        onboard: { ...STANDALONE.onboard, auto_bootstrap_domain: NODE },
      },
    });
    const root = await rootOf(outside, OUTSIDE_PORT);
    writeFileSync(rootCa, root.pem);
    await makeImage('sandbox', 'scratch', ['/bin/busybox', '/busybox'], '--entrypoint=["/busybox","sleep","86400"]');
    await loadImage('sandbox');
    const values = {
      // The node has no Prometheus operator. It stores the network policy, but has no plugin that enforces it.
      ...mergeDocuments(parseYaml(guideValues), { podMonitor: { enabled: false } }),
      image: { repository: 'localhost/kms', digest: await configuredImage(root, url), pullPolicy: 'Never' },
      runtimeClassName: 'simulated',
      healthPort: 8003,
      resources: { requests: { cpu: '100m' } },
      // The node has no cluster DNS.
      hostAliases: [{ ip: NODE, hostnames: ['kms-peers'] }],
    };
    writeFileSync(join(folder, 'values.json'), JSON.stringify(values));
    const release = ['kms', inRepository('deploy/kms/chart'), '--values', join(folder, 'values.json')];
    await proxyService('kms-peers', NODE, 8000);
    await run('helm', 'install', ...release);
    const before = await threePods(root);

    // From now on, new pods can get the root from other pods only.
    await outside.app.stop(0);
    await proxyService('kms', NODE, SERVICE_PORT);
    const ids = await installExample(NODE, SERVICE_PORT, root, outside);
    for (const name of SERVICES)
      await eventually(async () => expect(await linesOf(name, name, /^got the stamp/)).not.toEqual([]));
    // It boots again during the roll.
    await run('kubectl', 'scale', 'deployment/stranger', '--replicas=0');
    await eventually(async () => expect(await run('kubectl', 'get', 'pods', '-oname')).not.toContain('stranger'));
    const loads = [
      await agentLoad(`https://${NODE}:${SERVICE_PORT}`, root, outside),
      grpcLoad(root, NAME, `${NODE}:${SERVICE_PORT}`),
      repeat('prpc without retries', () => expectKey(root, NODE, SERVICE_PORT)),
    ];
    await moreCalls(loads);
    const rolling = new Date();
    await run('helm', 'upgrade', ...release, '--set=podAnnotations.revision=second');
    await run('kubectl', 'scale', 'deployment/stranger', '--replicas=1');
    const after = await threePods(root);
    await moreCalls(loads);
    expect(await failedCalls(loads)).toEqual([]);
    expect(new Set([...before, ...after]).size).toBe(6);
    for (const name of SERVICES) await expectNoLostCall(name, rolling);
    await expectStrangerRefused(ids['stranger'], rolling);
    const restarts = await run('kubectl', 'get', 'pods', '-ojsonpath={..restartCount}');
    expect(restarts).toMatch(/^0( 0)+$/);

    for (const host of after) await expectAdminPort(host);
    await expectScrapes(release);
  },
);
