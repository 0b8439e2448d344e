import { readFileSync } from 'node:fs';
import { parse } from 'smol-toml';
import { expect, test } from 'vitest';
import { parseAllDocuments, parse as parseYaml } from 'yaml';
import { valueAt } from '../../../src/lib/config/merge.ts';
import { inRepository, run } from '../../support/cluster/programs.ts';
import { blocksOf } from '../../support/page.ts';

const CHART = inRepository('deploy/kms/chart');
const DIGEST = `sha256:${'ab'.repeat(32)}`;
const REQUIRED = `--set=image.repository=example.com/dstack-kms-configured,image.digest=${DIGEST},runtimeClassName=tdx`;

const objectsOf = (text: string): Record<string, unknown> =>
  Object.fromEntries(
    parseAllDocuments(text).map((one) => [[one.get('kind'), one.getIn(['metadata', 'name'])].join('/'), one.toJS()]),
  );
const render = async (...args: string[]): Promise<Record<string, unknown>> =>
  objectsOf(await run('helm', 'template', 'kms', CHART, REQUIRED, ...args));

test('helm lint accepts the chart', async () => {
  expect(await run('helm', 'lint', '--strict', CHART, REQUIRED)).toContain('0 chart(s) failed');
});

test("with the guide's values it has the objects of the plain manifests, and no ConfigMap or Secret", async () => {
  const plain = objectsOf(
    readFileSync(inRepository('deploy/kms/kubernetes/kms.yaml'), 'utf8')
      .replace('<registry>', 'example.com')
      .replace('sha256:<digest>', DIGEST)
      .replace('<confidential runtime class>', 'tdx'),
  );
  const rendered = await render('--set=healthPort=8003');
  expect(rendered).toMatchObject(plain);
  expect(Object.keys(rendered)).toHaveLength(Object.keys(plain).length);
});

test('values reach the pod as text, and cannot change its selector', async () => {
  const podLabels = { team: 'no', 'app.kubernetes.io/name': 'other' };
  const values = { podLabels, podAnnotations: { note: 'a: b\n{{ c }}' }, nodeSelector: { tdx: 'true' } };
  const args = Object.entries(values).map(([key, value]) => `--set-json=${key}=${JSON.stringify(value)}`);
  const metadata = {
    labels: { team: 'no', 'app.kubernetes.io/name': 'dstack-kms' },
    annotations: values.podAnnotations,
  };
  expect((await render(...args))['Deployment/kms']).toMatchObject({
    spec: { template: { metadata, spec: { nodeSelector: values.nodeSelector } } },
  });
});

test('probes go to the health port of the shipped kms.toml, and by default to the main port, as in 0.2', async () => {
  const shipped = parse(readFileSync(inRepository('deploy/kms/kubernetes/kms.toml'), 'utf8'));
  const main = { name: 'ra-tls', containerPort: 8000 };
  const health = { name: 'health', containerPort: valueAt(shipped, 'rpc.health_port') };
  for (const [args, ports, probed] of [
    [['--set=healthPort=8003'], [main, health], { port: 'health' }],
    [[], [main], { port: 'ra-tls', scheme: 'HTTPS' }],
  ] as const) {
    const probe = (path: string): unknown => expect.objectContaining({ httpGet: { path, ...probed } });
    expect(valueAt((await render(...args))['Deployment/kms'], 'spec.template.spec.containers')).toMatchObject([
      { ports, startupProbe: probe('/health'), livenessProbe: probe('/health'), readinessProbe: probe('/ready') },
    ]);
  }
});

test('the Service has an external traffic policy only if one is given', async () => {
  expect((await render())['Service/kms']).not.toHaveProperty('spec.externalTrafficPolicy');
  const rendered = await render('--set=service.type=LoadBalancer,service.externalTrafficPolicy=Local');
  expect(rendered['Service/kms']).toMatchObject({ spec: { type: 'LoadBalancer', externalTrafficPolicy: 'Local' } });
});

test('values without the optional tables, as `helm upgrade --reuse-values` has them from 0.3, render the same', async () => {
  expect(await render('--set=adminPort=null,networkPolicy=null,podMonitor=null')).toEqual(await render());
});

test('the user and the groups are left out only on request, also with the reused values of 0.5', async () => {
  const contextOf = async (...args: string[]): Promise<unknown> =>
    valueAt((await render(...args))['Deployment/kms'], 'spec.template.spec.securityContext');
  const always = { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } };
  for (const args of [[], ['--set=clusterAssignsUser=null']])
    expect(await contextOf(...args)).toEqual({ ...always, runAsUser: 65_532, runAsGroup: 65_532, fsGroup: 65_532 });
  expect(await contextOf('--set=clusterAssignsUser=true')).toEqual(always);
});

test('the admin port is in no Service', async () => {
  const { 'Deployment/kms': deployment, ...others } = await render('--set=adminPort=8001,service.type=LoadBalancer');
  expect(JSON.stringify(deployment)).toContain('{"name":"admin","containerPort":8001}');
  expect(JSON.stringify(others)).not.toMatch(/admin|8001/);
});

test('the network policy admits replicas, probes and whom it lists, and limits no outgoing call', async () => {
  const specOf = async (lists: object): Promise<unknown> => {
    const policy = `--set-json=networkPolicy=${JSON.stringify({ enabled: true, ...lists })}`;
    return valueAt((await render('--set=healthPort=8003,adminPort=8001', policy))['NetworkPolicy/kms'], 'spec');
  };
  const podSelector = valueAt((await render())['Deployment/kms'], 'spec.selector');
  const main = (...peers: unknown[]): object => ({ ports: [{ port: 8000 }], from: [{ podSelector }, ...peers] });
  const health = { ports: [{ port: 8003 }] };
  const [client, monitor, admin] = [1, 2, 3].map((n) => ({ ipBlock: { cidr: `192.0.2.${n}/32` } }));
  for (const [lists, ingress] of [
    [{}, [main({ podSelector: {} }), health]],
    [{ clients: [] }, [main(), health]],
    [
      { clients: [client], monitors: [monitor], administrators: [admin] },
      [main(client, monitor), health, { ports: [{ port: 8001 }], from: [admin] }],
    ],
  ] as const)
    expect(await specOf(lists)).toEqual({ podSelector, policyTypes: ['Ingress'], ingress });
});

test("the guide's values give a monitor that checks the certificate", async () => {
  const values = parseYaml(
    blocksOf('docs/guides/kubernetes.md', 'Network policy, monitor and admin port')[0]?.text ?? '',
  );
  const tlsConfig = { serverName: 'kms.keys.svc', ca: { configMap: { name: 'kms-root', key: 'root-ca.crt' } } };
  expect((await render('--namespace=keys', `--set-json=${JSON.stringify(values)}`))['PodMonitor/kms']).toMatchObject({
    metadata: { namespace: 'keys', labels: { release: 'prometheus' } },
    spec: { podMetricsEndpoints: [{ port: 'ra-tls', scheme: 'https', tlsConfig }] },
  });
});

test.each([
  ['networkPolicy.enabled=true,healthPort=8000', 'must differ'],
  ['healthPort=8000', 'must differ'],
  ['adminPort=8000', 'must differ'],
  ['adminPort=8003,healthPort=8003', 'must differ'],
  ['podMonitor.enabled=true', 'rootCaConfigMap'],
  ['podMonitor.enabled=true,podMonitor.rootCaConfigMap=root,networkPolicy.enabled=true', 'networkPolicy.monitors'],
  ['networkPolicy.enabled=true,networkPolicy.administrators[0].ipBlock.cidr=192.0.2.0/24', 'needs adminPort'],
  ['networkPolicy.clients[0].podSelector.matchLabel.app=a', 'matchLabel'],
  ['service.externalTrafficPolicy=Local', 'needs service.type'],
  ['service.type=NodePort,service.externalTrafficPolicy=local', 'externalTrafficPolicy'],
  ['image.digest=latest', 'digest'],
  ['image.tag=1', 'tag'],
  ['runtimeClassName=', 'runtimeClassName'],
  ['replicas=2', 'replicas'],
])('refuses %s', async (value, name) => {
  await expect(render('--set', value)).rejects.toMatchObject({ stderr: expect.stringContaining(name) });
});
