import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { Agent, request } from 'undici';
import { expect, onTestFinished, test } from 'vitest';
import { mergeDocuments } from '../../../src/lib/config/merge.js';
import { agentLoad, failedCalls, grpcLoad, moreCalls, repeat } from '../../support/cluster/load.js';
import { eventually, inRepository, run } from '../../support/cluster/programs.js';
import { replicaWorkspace, type Root, rootOf, startReplica } from '../../support/cluster/replica.js';
import { proxyService, readyEndpoints } from '../../support/cluster/service-proxy.js';
import { PolicyService } from '../../support/policy-service.js';

const NODE = process.env['NODE_ADDRESS'] ?? '';
if (process.env['KUBECONFIG'] !== '/run/node/kubeconfig') throw new Error('run this with npm run test:cluster');
const OUTSIDE_PORT = 9000;
const SERVICE_PORT = 9001;
const NAME = 'kms.default.svc';
const folder = mkdtempSync(join(tmpdir(), 'cluster-'));

/** Builds `localhost/<name>`, gives it to the node, and returns its digest. */
async function loadImage(
  name: string,
  base: string,
  copy: readonly string[],
  config: readonly string[] = [],
): Promise<string> {
  const buildah = (...args: string[]): Promise<string> => run('buildah', '--storage-driver=vfs', ...args);
  const [archive, digest] = [join(folder, `${name}.tar`), join(folder, 'digest')];
  await buildah('from', '--name', name, base);
  await buildah('copy', '--chown=65532:65532', name, ...copy);
  await buildah('config', ...config, name);
  await buildah('commit', '--rm', name, name);
  await buildah('push', '--digestfile', digest, name, `oci-archive:${archive}:localhost/${name}:latest`);
  await run('ctr', '-n', 'k8s.io', 'images', 'import', '--digests', '--base-name', `localhost/${name}`, archive);
  return readFileSync(digest, 'utf8');
}

/** The shipped kms.toml, filled in, with simulated hardware. */
async function configuredImage(root: Root, policyUrl: string): Promise<string> {
  const { directory, core } = await replicaWorkspace();
  const { image, evidence, attestation } = core;
  const shipped = readFileSync(inRepository('deploy/kms/kubernetes/kms.toml'), 'utf8')
    .replace('<root public key>', root.publicKey)
    .replaceAll('<KMS outside the cluster>:8000', `${NODE}:${OUTSIDE_PORT}`)
    .replace('<KMS outside the cluster>', NODE)
    .replace('accept = [', 'accept = ["simulated-evidence", "plain-http-policy",')
    .replace('<DNS name that clients use for this KMS>', NODE)
    .replaceAll('<namespace>', 'default')
    .replace('https://<policy service>', policyUrl)
    .replace(/^agent_address .*/m, '');
  const config = mergeDocuments(parse(shipped), { core: { image, evidence, attestation } });
  writeFileSync(join(directory, 'kms.toml'), stringify(config).replaceAll(directory, '/etc/kms'));
  return loadImage('kms', `oci-archive:${inRepository('build/cluster/kms.tar')}`, [directory, '/etc/kms']);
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
  await eventually(async () => expect(await run('kubectl', 'get', 'pods', restarts)).toBe('0 0 0'));
  await eventually(async () => expect(await readyEndpoints('kms')).toHaveLength(3));
  const pods = await readyEndpoints('kms');
  for (const { host, port } of pods) await expectKey(root, host, port);
  return pods.map(({ host }) => host);
}

test('three pods of the chart join, serve and roll under load with one root', { timeout: 900_000 }, async () => {
  const policy = new PolicyService();
  policy.withoutAuthorize = 404;
  const url = await policy.start(NODE);
  onTestFinished(() => policy.stop());
  const outside = await startReplica({
    rpc: { port: OUTSIDE_PORT },
    core: { auth_api: { type: 'webhook', webhook: { url } }, onboard: { auto_bootstrap_domain: NODE } },
  });
  const root = await rootOf(outside, OUTSIDE_PORT);
  await loadImage('sandbox', 'scratch', ['/bin/busybox', '/busybox'], ['--entrypoint=["/busybox","sleep","86400"]']);
  const values = {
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
  const loads = [
    await agentLoad(`https://${NODE}:${SERVICE_PORT}`, root, outside),
    grpcLoad(root, NAME, `${NODE}:${SERVICE_PORT}`),
    repeat('prpc without retries', () => expectKey(root, NODE, SERVICE_PORT)),
  ];
  await moreCalls(loads);
  await run('helm', 'upgrade', ...release, '--set=podAnnotations.revision=second');
  const after = await threePods(root);
  await moreCalls(loads);
  expect(await failedCalls(loads)).toEqual([]);
  expect(new Set([...before, ...after]).size).toBe(6);
});
