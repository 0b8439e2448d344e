import { expect, it } from 'vitest';
import { type GatewayRole, gatewayRole, rootsOfChain } from '../../../src/kms/epochs/gateway-chains.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { NOW } from '../../support/development-kms.ts';
import { afterLeakAt, rootsOf, signersAndKeys } from '../../support/kms/held-roots.ts';

const ROOTS = 'ABCDEFGHIJKL';

it('only two subjects have a role, and only if the policy names a gateway', () => {
  const roles = (gatewayAppId: string) =>
    ['dstack-gateway', 'dstack-guest-agent', 'app', undefined].map((name) => gatewayRole(name, { gatewayAppId }));
  expect(roles('any')).toEqual(['gateway', 'guest', undefined, undefined]);
  expect(roles('')).toEqual([undefined, undefined, undefined, undefined]);
});

// `AC` is a certificate in which root A signs the key of root C.
it.each<[GatewayRole | undefined, signer: number, oldest: number, leak: number | null, chain: string]>([
  [undefined, 2, 0, null, 'CC'],
  ['guest', 0, 0, null, 'AA'],
  ['guest', 2, 2, null, 'BC AC CC'],
  ['gateway', 2, 1, null, 'BC AC BB'],
  ['gateway', 1, 2, null, 'AB BB'],
  ['guest', 3, 0, 2, 'CD DD'],
  ['gateway', 3, 0, 2, 'CD CC'],
  ['gateway', 1, 0, 2, 'AB AA'],
  ['guest', 10, 10, null, 'JK IK HK GK FK EK DK CK KK'],
  ['gateway', 10, 1, null, 'JK IK HK GK FK EK DK CK BK BB'],
])(
  'a %s under root %i, with %i the oldest in use and %s the first after a leak, gets %s',
  (role, signer, oldest, leak, chain) => {
    const keyring = new Keyring(leak === null ? rootsOf(ROOTS) : afterLeakAt(ROOTS, leak), 11);
    const certificates = rootsOfChain(role, { signer, oldest }, keyring, defaultValidity(NOW));
    expect(signersAndKeys(certificates, ROOTS)).toBe(chain);
  },
);
