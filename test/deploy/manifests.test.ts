import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { parse as parseToml } from 'smol-toml';
import { describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { parseKmsConfig } from '../../src/config/kms-config.js';

// What deploy/kms/ has for container engines and clusters.

const textOf = (path: string): string => readFileSync(fileURLToPath(new URL(`../../${path}`, import.meta.url)), 'utf8');

/** Fills in what the reader of the files has to. */
const filled = (text: string): string =>
  text.replace('<root public key>', `02${'ab'.repeat(32)}`).replaceAll(/<[^>]+>/g, 'kms.example.com');

function expectLoads(config: string): void {
  const { join, expectedRoots } = parseKmsConfig(parseToml(filled(config)), 'kms.toml', {});
  expect([join.length > 0, expectedRoots?.length]).toEqual([true, 1]);
}

describe('Kubernetes', () => {
  test('the KMS takes the configuration', () => expectLoads(textOf('deploy/kms/kubernetes/kms.toml')));
});

describe('Compose', () => {
  const text = textOf('deploy/kms/docker-compose.yaml');
  const file = parse(text) as { readonly configs: Readonly<Record<string, { readonly content: string }>> };

  test('the KMS takes the configuration in it', () => expectLoads(file.configs['kms.toml']?.content ?? ''));
});
