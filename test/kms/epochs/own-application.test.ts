import { expect, it } from 'vitest';
import { ownApplication } from '../../../src/kms/epochs/own-application.ts';
import { releasePolicy } from '../../../src/kms/epochs/release-policy.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { makeRpcCertificate } from '../../../src/kms/keys/rpc-certificate.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { MACHINE } from '../../support/chain/machines.ts';
import { NOW } from '../../support/development-kms.ts';
import { app, bootOf, type Machine, tdx } from '../../support/kms/callers.ts';
import { guardsOf } from '../../support/kms/guards.ts';
import { rootOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';

const { rootCa, tmpCaKey: key } = rootOf('A');
const certificateOf = (evidence: Machine | null) =>
  makeRpcCertificate({ domain: 'kms.example', key, rootCa, evidence, now: NOW });
const [withoutProvider, withProvider, withoutEvidence] = [
  await certificateOf(tdx()),
  await certificateOf(tdx({ app: { ...bootOf(app), keyProvider: { name: 'local-sgx', id: 'ab' } } })),
  await certificateOf(null),
];
const BOOTING = { ...MACHINE, appId: hex(app.appId), keyProviderInfo: '' };
const RUNNING = { ...BOOTING, keyProviderInfo: 'ab' };

it('every caller with the id of the KMS may be a replay, if its evidence names no key provider', () => {
  const isOwn = ownApplication([withoutProvider]);
  expect([isOwn(BOOTING, true), isOwn(BOOTING, false), isOwn(RUNNING, true)]).toEqual([true, true, true]);
  expect(isOwn({ ...RUNNING, appId: '00'.repeat(20) }, true)).toBe(false);
});

it("a booting machine's request for keys is no replay of evidence that names a key provider", () => {
  const isOwn = ownApplication([withProvider]);
  expect([isOwn(BOOTING, true), isOwn(BOOTING, false), isOwn(RUNNING, true)]).toEqual([false, true, true]);
  expect(ownApplication([withProvider, withoutProvider])(BOOTING, true)).toBe(true);
});

it('a certificate without readable evidence leaves nothing to replay', () => {
  const isOwn = ownApplication([withoutEvidence, 'no certificate']);
  expect([isOwn(RUNNING, true), isOwn({ ...RUNNING, appId: undefined as never }, true)]).toEqual([false, false]);
});

it('an unexpected error is not taken for a certificate without evidence', () => {
  expect(() => ownApplication([null as never])).toThrow(TypeError);
});

it('the policy of releases knows the own application only after a rotation', () => {
  const isOwnAt = (epoch: number): boolean => {
    const [policy, keyring] = [createDevPolicy(''), new Keyring(rootsOf('AB'), epoch)];
    const guards = guardsOf(servedOf('A').served, policy, () => keyring);
    return releasePolicy(policy, keyring, guards, [withProvider]).grantRules.isOwn(RUNNING, true);
  };
  expect([isOwnAt(0), isOwnAt(1)]).toEqual([false, true]);
});
