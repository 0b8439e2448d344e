import { expect, it } from 'vitest';
import { assertNoSharedEnclaveImage } from '../../src/cli/policy/enclave-images.ts';
import { POLICY_FORMAT, type PolicyParts } from '../../src/kms/policy/file/policy-format.ts';

const IMAGE = 'cd'.repeat(32);
const VERSION = { composeHashes: [IMAGE] };
const ENCLAVE = { ...VERSION, osImages: [IMAGE] };
const idOf = (at: number): string => `a${at}`.repeat(20);

function policyOf(entries: object[], general: object = {}): PolicyParts {
  const apps = Object.fromEntries(entries.map((entry, at) => [idOf(at), entry]));
  return POLICY_FORMAT.understand({ ...general, apps }).parts;
}

const NOTHING: PolicyParts = { ...policyOf([]), general: null, apps: null };

it.each<[string, before: PolicyParts, after: PolicyParts]>([
  ['a first enclave', NOTHING, policyOf([ENCLAVE])],
  ['an enclave beside a malformed entry', policyOf([]), policyOf([ENCLAVE, { composeHashes: 1 }])],
  ['one compose file for two applications', policyOf([]), policyOf([VERSION, VERSION])],
  ['an image that was shared before', policyOf([ENCLAVE, VERSION]), policyOf([ENCLAVE, ENCLAVE])],
])('takes %s', (_, before, after) => {
  expect(() => assertNoSharedEnclaveImage(before, after)).not.toThrow();
});

it.each<[string, before: PolicyParts, after: PolicyParts]>([
  ["an entry's image", policyOf([ENCLAVE]), policyOf([ENCLAVE, VERSION])],
  ['an image for all', policyOf([VERSION, VERSION]), policyOf([VERSION, VERSION], { osImages: [IMAGE] })],
  ['an image that two share already', policyOf([ENCLAVE, VERSION]), policyOf([ENCLAVE, VERSION, VERSION])],
])('lets no further application share %s', (_, before, after) => {
  expect(() => assertNoSharedEnclaveImage(before, after)).toThrow(`the applications ${idOf(0)} and ${idOf(1)} `);
});
