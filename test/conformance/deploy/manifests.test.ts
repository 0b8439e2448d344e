import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { Ajv2020, type AnySchemaObject } from 'ajv/dist/2020.js';
import { describe, expect, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { captureJson } from '../../support/conformance.ts';

// What deploy/kms/ has for container engines and clusters, held against the schemas these publish.

const textOf = (path: string): string =>
  readFileSync(fileURLToPath(new URL(`../../../${path}`, import.meta.url)), 'utf8');

const ajv = new Ajv2020({ strict: false, validateFormats: false });
const schema = (name: string): AnySchemaObject => captureJson(`schemas/${name}.json`);
ajv.addSchema(schema('kubernetes'), 'kubernetes');
const isCompose = ajv.compile(schema('compose'));

interface KubernetesObject {
  readonly apiVersion: string;
  readonly kind: string;
}

const DEFINITIONS: Readonly<Record<string, string>> = {
  'apps/v1 Deployment': 'io.k8s.api.apps.v1.Deployment',
  'policy/v1 PodDisruptionBudget': 'io.k8s.api.policy.v1.PodDisruptionBudget',
  'v1 Service': 'io.k8s.api.core.v1.Service',
};

/** What the schema has against an object; null when it has nothing. */
function mistakesOf(value: KubernetesObject): unknown {
  const definition = DEFINITIONS[`${value.apiVersion} ${value.kind}`];
  if (definition === undefined) return `no schema for ${value.apiVersion} ${value.kind}`;
  ajv.validate(`kubernetes#/$defs/${definition}`, value);
  return ajv.errors ?? null;
}

describe('Kubernetes', () => {
  const objects = parseAllDocuments(textOf('deploy/kms/kubernetes/kms.yaml')).map(
    (document) => document.toJS() as KubernetesObject,
  );

  test('every object fits its schema', () => {
    expect(objects.map(({ kind }) => kind)).toEqual(['Service', 'Service', 'PodDisruptionBudget', 'Deployment']);
    expect(objects.map(mistakesOf)).toEqual(objects.map(() => null));
  });

  test('the schemas find a misspelt field', () => {
    const [service] = objects;
    expect(mistakesOf({ ...service, spec: { selectors: {} } } as unknown as KubernetesObject)).toMatchObject([
      { keyword: 'additionalProperties', params: { additionalProperty: 'selectors' } },
    ]);
  });
});

describe('Compose', () => {
  const text = textOf('deploy/kms/docker-compose.yaml');
  const file = parse(text) as { readonly configs: Readonly<Record<string, { readonly content: string }>> };

  test('the file fits the schema, which finds a misspelt field', () => {
    void isCompose(file);
    expect(isCompose.errors ?? null).toBe(null);
    expect(isCompose({ ...file, service: {} })).toBe(false);
  });
});
