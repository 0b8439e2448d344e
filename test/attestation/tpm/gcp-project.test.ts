import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { GCE_INSTANCE_INFO_OID, gcpProjectOf } from '../../../src/attestation/tpm/gcp-project.ts';
import { sequence } from '../../../src/lib/encoding/der-write.ts';
import { readHex } from '../../../src/lib/encoding/hex.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { distinguishedName } from '../../../src/lib/x509/name.ts';
import { createDevelopmentTpmPki, DEVELOPMENT_GCP_PROJECT } from '../../../src/simulator/tpm/tpm-pki.ts';

const ZONE = '0c017a';
const SEVEN = '020107';
/** Project id, instance id and instance name. */
const NAMES = '0c01700201010c016d';
const PRODUCTION = 'a00c300aa003020100a1030101ff';
const NOT_PRODUCTION = 'a00c300aa003020100a103010100';

const simulated = parseCertificate(createDevelopmentTpmPki(new Uint8Array(32)).akCert);
const OTHER_ISSUER = distinguishedName([['2.5.4.3', 'EK/AK CA Intermediate']]);

const projectIn = (value: Uint8Array, issuerRaw = OTHER_ISSUER) =>
  gcpProjectOf({ issuerRaw, extensions: new Map([[GCE_INSTANCE_INFO_OID, { critical: false, value }]]) });
const extension = (...members: string[]) => sequence(readHex(members.join('')));

it.each([
  ['a number', ZONE + SEVEN, '7'],
  ['64 bits', `${ZONE}020900ffffffffffffffff`, '18446744073709551615'],
  ['a negative number', `${ZONE}020187`, null],
  ['an empty number', `${ZONE}0200`, null],
  ['a number in place of the zone', SEVEN + SEVEN, null],
  ['no number', ZONE + ZONE, null],
])('reads an extension with %s', (_, start, project) => {
  expect(projectIn(extension(start, NAMES, PRODUCTION))).toBe(project);
});

it.each([
  ['the mark alone', 'a0073005a1030101ff', '7'],
  ['the mark and a further member', PRODUCTION + ZONE, '7'],
  ['a mark that is false', NOT_PRODUCTION, null],
  ['only another property that is true', 'a0073005a2030101ff', null],
  ['a number in place of the mark', 'a0073005a1030201ff', null],
  ['the properties under another tag', 'a1073005a1030101ff', null],
  ['empty properties', 'a0023000', null],
  ['no properties', '', null],
])('takes the project only from a certificate of production: %s', (_, properties, project) => {
  expect(projectIn(extension(ZONE, SEVEN, NAMES, properties))).toBe(project);
});

it('the simulator marks its certificates, and those of its earlier release need no mark', () => {
  expect(gcpProjectOf({ ...simulated, issuerRaw: OTHER_ISSUER })).toBe(DEVELOPMENT_GCP_PROJECT);
  expect(projectIn(extension(ZONE, SEVEN, NAMES), simulated.issuerRaw)).toBe('7');
  expect(projectIn(extension(ZONE, SEVEN, NAMES, NOT_PRODUCTION), simulated.issuerRaw)).toBeNull();
});

it('gives a number or null for any damage', async () => {
  const sound = extension(ZONE, '020900ffffffffffffffff', NAMES, PRODUCTION);
  const property = fc.property(fc.nat(sound.length - 1), fc.nat(255), fc.nat(2), (at, byte, cut) => {
    expect(String(projectIn(sound.with(at, byte).subarray(0, sound.length - cut)))).toMatch(/^(null|\d{1,22})$/);
  });
  await fc.assert(property, { seed: 1, numRuns: 1000 });
});
