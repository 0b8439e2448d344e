import fc from 'fast-check';
import { expect, it } from 'vitest';
import { GCE_INSTANCE_INFO_OID, gcpProjectOf } from '../../../src/attestation/tpm/gcp-project.js';
import { readHex } from '../../../src/lib/encoding/hex.js';

const projectIn = (value: Uint8Array) =>
  gcpProjectOf({ extensions: new Map([[GCE_INSTANCE_INFO_OID, { critical: false, value }]]) });

it.each([
  ['a number', '30060c017a020107', '7'],
  ['64 bits', '300e0c017a020900ffffffffffffffff', '18446744073709551615'],
  ['a negative number', '30060c017a020187', null],
  ['an empty number', '30050c017a0200', null],
  ['a number in place of the zone', '3006020107020107', null],
  ['no number', '30030c017a', null],
])('reads an extension with %s', (_, der, project) => {
  expect(projectIn(readHex(der))).toBe(project);
});

it('gives a number or null for any damage', () => {
  const sound = readHex('300e0c017a020900ffffffffffffffff');
  const property = fc.property(fc.nat(sound.length - 1), fc.nat(255), fc.nat(2), (at, byte, cut) => {
    expect(String(projectIn(sound.with(at, byte).subarray(0, sound.length - cut)))).toMatch(/^(null|\d{1,22})$/);
  });
  fc.assert(property, { seed: 1, numRuns: 1000 });
});
