import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parse as parseToml } from 'smol-toml';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { kmsWeakChoices } from '../../src/kms/config/weak-choices.ts';
import { filled } from '../support/deploy/filled-template.ts';

// What deploy/kms/ has for container engines and clusters.

const textOf = (path: string): string => readFileSync(fileURLToPath(new URL(`../../${path}`, import.meta.url)), 'utf8');

function expectLoads(config: string, weakChoices: readonly string[], mayBeFirst = false): void {
  const read = (text: string) => parseKmsConfig(parseToml(filled(text)), 'kms.toml', {});
  const { join, expectedRoots } = read(config);
  expect([join.length > 0, expectedRoots?.length]).toEqual([true, 1]);
  expect(kmsWeakChoices(read(config))).toEqual(weakChoices);
  if (mayBeFirst) read(config.replaceAll(/^.*\b(expected_root|join|auto_bootstrap_domain) =.*/gm, ''));
}

describe('Kubernetes', () => {
  test('the KMS takes the configuration', () =>
    expectLoads(textOf('deploy/kms/kubernetes/kms.toml'), ['core.handover', 'core.audit.insecure_no_disk']));
});

describe('Compose', () => {
  const text = textOf('deploy/kms/docker-compose.yaml');
  const file = parse(text) as { readonly configs: Readonly<Record<string, { readonly content: string }>> };

  test('the KMS takes the configuration in it', () => expectLoads(file.configs['kms.toml']?.content ?? '', [], true));
});

test('the chart has the version of the package', () => {
  const { version } = JSON.parse(textOf('package.json'));
  expect(parse(textOf('deploy/kms/chart/Chart.yaml'))).toMatchObject({ version, appVersion: version });
});
