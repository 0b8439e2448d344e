import { expect, expectTypeOf, it } from 'vitest';
import { camelCased } from '../../../src/lib/config/values.ts';

it('renames the keys of a table as its type says, and leaves those of nested tables', () => {
  const names: string[] = ['a'];
  const table = camelCased({ port: 1, tls_alt_names: names, gcp_pcr0: null, root_ca: { gcp_tpm: null } });
  const expected: typeof table = { port: 1, tlsAltNames: ['a'], gcpPcr0: null, rootCa: { gcp_tpm: null } };
  expect(table).toStrictEqual(expected);
  expectTypeOf(table.tlsAltNames).toEqualTypeOf<readonly string[]>();
});
