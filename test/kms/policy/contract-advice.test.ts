import { expect, it } from 'vitest';
import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { AppraisalError } from '../../../src/lib/errors/appraisal-error.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { contractAdvice } from '../../../src/kms/policy/contract-advice.ts';

const info = { appId: 'ab', composeHash: 'c0', osImageHash: '05', deviceId: 'dd' } as BootInfo;
const denied = (reason: string) => new PolicyError('NOT_REGISTERED', reason);
const register =
  'contract DstackKms, if the id is the address of a DstackApp (else see deployAndRegisterApp): registerApp(0xab)';
const image = 'contract DstackKms: addOsImageHash(0x05)';
const compose = 'contract DstackApp 0xab: addComposeHash(0xc0)';
const device = 'contract DstackApp 0xab: addDevice(0xdd)';

it.each([
  ['App not registered', [register, image, compose, device], false],
  ['OS image is not allowed', [image, compose, device], false],
  ['Compose hash not allowed', [compose, device], true],
  ['Device not allowed', [device], true],
  ['app is not allowed to boot on this device', [device], true],
  ['TCB status is not up to date', [], false],
  ['Invalid launch ticket', [], false],
  ['TEE variant not allowed', [], false],
  ['a reason of its own', [], false],
])('an application refused with "%s" may need these calls', (reason, calls, allowsImage) => {
  const advice = contractAdvice('app', info, denied(reason), null);
  expect(advice.changes.map(({ place, text }) => `${place}: ${text}`)).toEqual(calls);
  expect(advice).toMatchObject({ allowsImage, reasons: [{ message: reason }] });
});

it.each([
  ['App not registered', 'c0', ['addOsImageHash(0x05)']],
  ['App not deployed or invalid address', 'ab', []],
])('"%s" for an id without a contract leads to a new contract and a new id', (reason, appId, before) => {
  expect(contractAdvice('app', { ...info, appId }, denied(reason), null).changes.map(({ text }) => text)).toEqual([
    ...before,
    'deployAndRegisterApp(<its owner>, false, false, false, 0xdd, 0xc0)',
    expect.stringContaining('deploy the machine again'),
  ]);
});

it('a machine that the policy was not asked about may need all of them', () => {
  const advice = contractAdvice('app', info, new AppraisalError('TCB_STATUS_NOT_ACCEPTED', 'old TCB'), null);
  expect(advice).toMatchObject({ reasons: [], allowsImage: false });
  expect(advice.changes).toHaveLength(4);
});

it('measurement and image of a KMS are not taken from the machine', () => {
  const { changes } = contractAdvice('kms', { ...info, mrAggregated: 'a1' }, denied('OS image is not allowed'), null);
  expect(changes.map(({ text }) => text)).toEqual([
    'addOsImageHash(<hash of your image>)',
    'addKmsAggregatedMr(<measurement that you computed>)',
    'addKmsDevice(0xdd)',
  ]);
});

it('contracts that know generations of keys have functions that name them', () => {
  const texts = (as: 'app' | 'kms'): readonly string[] =>
    contractAdvice(as, info, denied('OS image is not allowed'), { current: { rootEpoch: 2, appEpoch: 0 } }).changes.map(
      ({ text }) => text,
    );
  expect(texts('app')).toEqual([
    'addOsImageHashAtEpochs(2, 2, 0x05)',
    'addComposeHashAtEpoch(<current app epoch>, 0xc0)',
    'addDeviceAtEpoch(<current app epoch>, 0xdd)',
  ]);
  expect(texts('kms')).toEqual([
    'addOsImageHashAtEpochs(2, 2, <hash of your image>)',
    'addKmsAggregatedMrAtEpochs(2, 2, <measurement that you computed>)',
    'addKmsDeviceAtEpochs(2, 2, 0xdd)',
  ]);
});

it('an epoch that is unknown, or not the current one, cannot be pasted', () => {
  expect(contractAdvice('kms', info, denied('Device not allowed'), {}).changes).toMatchObject([
    { text: 'addKmsDeviceAtEpochs(<current root epoch>, <current root epoch>, 0xdd)' },
  ]);
  const earlier = { current: { rootEpoch: 0, appEpoch: 3 }, wanted: { appEpoch: 0 } };
  expect(contractAdvice('app', info, denied('Device not allowed'), earlier).changes).toMatchObject([
    { text: 'addDeviceAtEpoch(<0, if it may have the keys of that app epoch>, 0xdd)' },
  ]);
});
