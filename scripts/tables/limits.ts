// The greatest length of each list in the services' settings.
import { z } from 'zod';
import { agentSchema } from '../../src/guest-agent/config/agent-config.ts';
import { kmsSchema } from '../../src/kms/config/kms-config.ts';
import { verifierSchema } from '../../src/verifier/config/verifier-config.ts';
import { codes, type Page, table } from './page.ts';

const SERVICES = { KMS: kmsSchema, agent: agentSchema, Verifier: verifierSchema };

/** Each list with a greatest length, anywhere in a JSON Schema. */
function boundedLists(node: z.core.JSONSchema._JSONSchema, name = ''): { name: string; entries: number }[] {
  if (typeof node === 'boolean') return [];
  const { maxItems, properties = {}, anyOf = [], items = [] } = node;
  return [
    ...(maxItems === undefined ? [] : [{ name, entries: maxItems }]),
    ...Object.entries(properties).flatMap(([key, inner]) => boundedLists(inner, key)),
    ...[anyOf, items].flat().flatMap((inner) => boundedLists(inner, name)),
  ];
}

const rows = Object.entries(SERVICES).flatMap(([service, schema]) => {
  const lists = boundedLists(z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' }));
  return [...Map.groupBy(lists, ({ entries }) => entries)]
    .toSorted(([one], [other]) => one - other)
    .map(([entries, alike]) => [
      codes([...new Set(alike.map(({ name }) => name))]),
      service,
      entries.toLocaleString('en-US'),
    ]);
});

export const page: Page = {
  path: 'docs/reference/limits.md',
  parts: { lists: table(['list', 'of', 'entries'], rows) },
};
