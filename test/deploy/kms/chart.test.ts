import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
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

test('by default it has the objects of the plain manifests, and no ConfigMap or Secret', async () => {
  const plain = objectsOf(
    readFileSync(inRepository('deploy/kms/kubernetes/kms.yaml'), 'utf8')
      .replace('<registry>', 'example.com')
      .replace('sha256:<digest>', DIGEST)
      .replace('<confidential runtime class>', 'tdx'),
  );
  const rendered = await render();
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

test.each([
  ['image.digest=latest', 'digest'],
  ['image.tag=1', 'tag'],
  ['runtimeClassName=', 'runtimeClassName'],
  ['replicas=2', 'replicas'],
])('refuses %s', async (value, name) => {
  await expect(render('--set', value)).rejects.toMatchObject({ stderr: expect.stringContaining(name) });
});
