import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { parseVerifierConfig, readVerifierConfig, VERIFIER_KEYS } from '../../src/verifier/config/verifier-config.js';

const page = readFileSync(new URL('../../docs/reference/verifier-configuration.md', import.meta.url), 'utf8');
const quoted = (cell = ''): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text);
const rows = (/^## Settings$(.+?)^## /ms.exec(page)?.[1] ?? '')
  .split('\n')
  .filter((line) => line.startsWith('| `'))
  .map((line) => line.split('|'))
  .map(([, keys, defaults]) => ({ keys: quoted(keys), defaults: quoted(defaults) }));

it('the table has every key of the file, and no other', () => {
  expect(new Set(rows.flatMap(({ keys }) => keys.map((key) => key.split('.')[0])))).toEqual(new Set(VERIFIER_KEYS));
});

it('a variable that gives a key its default of the table changes nothing', () => {
  const variables = rows.flatMap(({ keys, defaults }) =>
    keys
      .slice(0, defaults.length)
      .map((key, at) => [`DSTACK_VERIFIER_${key.toUpperCase().replaceAll('.', '__')}`, defaults[at]] as const),
  );
  const document = readVerifierConfig(null, Object.fromEntries(variables));
  expect(document.variables.used.length).toBeGreaterThan(8);
  expect(parseVerifierConfig(document)).toEqual(parseVerifierConfig(readVerifierConfig(null, {})));
});
