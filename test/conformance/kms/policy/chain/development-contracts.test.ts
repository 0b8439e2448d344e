import { expect, it, onTestFinished } from 'vitest';
import { bytecode } from '../../../../../src/cli/dev/chain/development-chain.ts';
import type { Hex } from '../../../../../src/kms/policy/chain/abi.ts';
import { recorded, type RecordedTransaction } from '../../../../support/chain/exchanges.ts';
import { startTestChain } from '../../../../support/chain/test-chain.ts';

const decisions = recorded('calls-old', 'calls-epochs').filter(
  ({ input, decoded }) => input !== undefined && decoded !== undefined,
);
const transactions = recorded<RecordedTransaction>('transactions');
const field = (machine: string, key: 'appId' | 'composeHash' | 'osImageHash'): Hex =>
  `0x${decisions.find(({ name }) => name === `machine ${machine}`)?.input?.[key]}`;

it('the development contracts give the recorded decisions, byte for byte', { timeout: 60_000 }, async () => {
  const { chain, kms, stop } = await startTestChain('old');
  onTestFinished(stop);
  const [app, oldApp, withDevices] = [field('app', 'appId'), field('oldApp', 'appId'), field('device', 'appId')];
  const compose = field('app', 'composeHash');
  /** The recording has one transaction of each kind; the repeated ones are written out below. */
  const replay = async (...names: string[]): Promise<void> => {
    for (const name of names) {
      const index = transactions.findIndex((one) => one.function.startsWith(`${name}(`));
      for (const { to, data } of transactions.splice(index, 1)) await chain.transact({ to, data });
    }
  };
  /** What happens before the first decision of a state, or before the one of that name. */
  const before = new Map<string, () => Promise<unknown>>(
    Object.entries({
      'KMS: measurement not listed': () => replay('addOsImageHash'),
      'KMS: device not listed': () => replay('addKmsAggregatedMr'),
      registered: async () => {
        await replay('deployAndRegisterApp', 'registerApp', 'addKmsDevice', 'setGatewayAppId', 'setKmsInfo');
        for (const id of [oldApp, withDevices]) await chain.placeApp(kms, id, compose);
        for (const machine of ['app', 'gcp', 'nitro'])
          await chain.send(kms, 'addOsImageHash(bytes32)', field(machine, 'osImageHash'));
        await chain.send(withDevices, 'setAllowAnyDevice(bool)', false);
        await replay('addComposeHash');
      },
      withdrawn: () => replay('removeComposeHash', 'addDevice'),
      upgraded: async () => {
        await replay('removeDevice');
        await chain.send(app, 'addComposeHash(bytes32)', compose);
        await chain.send(kms, 'upgradeToAndCall(address,bytes)', await chain.deploy(bytecode('EpochKms')), '0x');
        await chain.send(app, 'upgradeToAndCall(address,bytes)', await chain.deploy(bytecode('EpochApp')), '0x');
      },
      'root 0': () => replay('registerRootEpoch'),
      'app 1': () => replay('addComposeHashAtEpoch', 'advanceAppEpoch'),
      'app 1, row 0 withdrawn': () => replay('removeComposeHashAtEpoch'),
      'root 1 pending': () => replay('registerRootEpoch'),
      'KMS: export': () =>
        replay(
          'addOsImageHashAtEpochs',
          'addOsImageHashAtEpochs',
          'addKmsAggregatedMrAtEpochs',
          'addKmsDeviceAtEpochs',
        ),
      'root 1': () => replay('activateRootEpoch'),
      restricted: () =>
        replay(
          'addLaunchTicket',
          'setRequireLaunchTicket',
          'setAllowedTeeVariants',
          'setAllowAnyTeeVariant',
          'addKmsLaunchTicket',
          'setRequireKmsLaunchTicket',
        ),
    }),
  );

  const hasOwnContract = /imitatesOutage|reasonNotUtf8|allowsWithReason|epochOver32Bits/;
  for (const { name, state = '', request, response } of decisions.filter((one) => !hasOwnContract.test(one.name))) {
    for (const key of [state, name]) {
      await before.get(key)?.();
      before.delete(key);
    }
    expect.soft(await chain.rpc('eth_call', request.params[0], 'latest'), `${state}: ${name}`).toBe(response.result);
  }
  expect([...before.keys()]).toEqual([]);
});
