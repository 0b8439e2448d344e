import { readFileSync } from 'node:fs';
import { parse } from 'smol-toml';
import { expect, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { valueAt } from '../../../src/lib/config/merge.js';
import { inRepository, run } from '../../support/cluster/programs.js';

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

test.each([
  ['service.externalTrafficPolicy=Local', 'needs service.type'],
  ['service.type=NodePort,service.externalTrafficPolicy=local', 'externalTrafficPolicy'],
  ['image.digest=latest', 'digest'],
  ['image.tag=1', 'tag'],
  ['runtimeClassName=', 'runtimeClassName'],
  ['replicas=2', 'replicas'],
])('refuses %s', async (value, name) => {
  await expect(render('--set', value)).rejects.toMatchObject({ stderr: expect.stringContaining(name) });
});
