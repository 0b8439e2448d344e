import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { parseVerifierConfig, readVerifierConfig } from '../../src/verifier/config/verifier-config.ts';

const page = readFileSync(new URL('../../docs/reference/verifier-configuration.md', import.meta.url), 'utf8');
const quoted = (cell = ''): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, text = '']) => text);
const rows = (/^## Settings$(.+?)^<!-- end/ms.exec(page)?.[1] ?? '')
  .split('\n')
  .filter((line) => line.startsWith('| `'))
  .map((line) => line.split('|'))
  .map(([, keys, defaults]) => ({ keys: quoted(keys), defaults: quoted(defaults) }));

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
