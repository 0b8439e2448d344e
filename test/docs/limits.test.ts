import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.js';
import { agentSchema } from '../../src/guest-agent/config/agent-config.js';
import { kmsSchema } from '../../src/kms/config/kms-config.js';
import { verifierSchema } from '../../src/verifier/config/verifier-config.js';
import { scratch } from '../support/native/addon.js';

const page = readFileSync(join(import.meta.dirname, '../../docs/reference/limits.md'), 'utf8');

/** `<name> <entries>` for each list with a greatest length, anywhere in a JSON Schema. */
function boundedLists(node: z.core.JSONSchema._JSONSchema, name = ''): string[] {
  if (typeof node === 'boolean') return [];
  const { maxItems, properties = {}, anyOf = [], items = [] } = node;
  return [
    ...(maxItems === undefined ? [] : [`${name} ${maxItems}`]),
    ...Object.entries(properties).flatMap(([key, inner]) => boundedLists(inner, key)),
    ...[anyOf, items].flat().flatMap((inner) => boundedLists(inner, name)),
  ];
}

function statedLists(service: string): string[] {
  const rows = [...page.matchAll(/^\| (`.*`) \| ([\w, ]+) \| ([\d,]+) \|$/gm)];
  return rows.flatMap(([, names = '', services = '', entries = '']) =>
    services.split(', ').includes(service)
      ? names.split(', ').map((name) => `${name.replaceAll('`', '')} ${entries.replaceAll(',', '')}`)
      : [],
  );
}

test.each([
  ['KMS', kmsSchema],
  ['agent', agentSchema],
  ['Verifier', verifierSchema],
])('the page states the greatest length of every list in the configuration of the %s', (service, schema) => {
  const bounded = boundedLists(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }));
  expect(new Set(statedLists(service))).toEqual(new Set(bounded));
});

test('the page states the size above which fleet.toml is refused', async () => {
  const bytes = Number(/^\| `fleet\.toml` \| (\d+) KiB/m.exec(page)?.[1]) * 1024;
  const file = join(await scratch(), 'fleet.toml');
  writeFileSync(file, '#'.repeat(bytes + 1));
  expect(() => readFleetFile(file)).toThrow(`larger than ${bytes} bytes`);
});
