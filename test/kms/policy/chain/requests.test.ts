import { expect, it } from 'vitest';
import { contractFunction, keccak, ZERO_ADDRESS, ZERO_HASH } from '../../../../src/kms/policy/chain/abi.ts';
import { anyMachineCall, epochCall, oldCall } from '../../../../src/kms/policy/chain/requests.ts';
import { APP_ID, COMPOSE, DEVICE, filled, MACHINE, MEASUREMENT, OS_IMAGE } from '../../../support/chain/machines.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const APP = { as: 'app', info: MACHINE, operation: 'app_get_key' } as const;
const SENT = [APP_ID, COMPOSE, ZERO_ADDRESS, DEVICE, MEASUREMENT, ZERO_HASH, OS_IMAGE, 'UpToDate', []];
const result = contractFunction('f((bool,string,string,uint256,bytes32,uint256,uint256,bytes32))');

it('a contract is told the machine, and since dstack 0.6.4 also the operation, the epochs and the ticket', () => {
  expect(oldCall(APP).args).toEqual([SENT]);
  const none = [false, 0n];
  expect(epochCall(APP).args).toEqual([[SENT, keccak('app_get_key'), none, none, 'dstack-tdx', ZERO_HASH]]);
  const info = { ...MACHINE, launchTicketHash: filled(8).slice(2) };
  expect(epochCall({ ...APP, info, wanted: { appEpoch: 0, rootEpoch: 2 } }).args).toEqual([
    [SENT, keccak('app_get_key'), [true, 0n], [true, 2n], 'dstack-tdx', filled(8)],
  ]);
});

it('is not asked about a value that is too long', () => {
  expect(() => oldCall({ ...APP, info: { ...MACHINE, osImageHash: '00'.repeat(33) } })).toThrow(
    refusedWith('NOT_REGISTERED', 'OS image hash is longer than 32 bytes'),
  );
});

it('a question about no machine has only the application', () => {
  const nothing = [ZERO_HASH, ZERO_ADDRESS, ZERO_HASH, ZERO_HASH, ZERO_HASH, ZERO_HASH, '', []];
  expect(anyMachineCall(APP_ID).args).toEqual([[APP_ID, ...nothing]]);
});

it('a decision has its epochs, and allows no app epoch of more than 32 bits', () => {
  const decisionAt = (app: bigint) =>
    epochCall(APP).decode(`0x${result([true, '', '', 1n, filled(1), app, 2n, filled(2)]).data.slice(10)}`);
  const roots = {
    rootEpoch: 1,
    rootEpochHash: '01'.repeat(32),
    latestRootEpoch: 2,
    latestRootEpochHash: '02'.repeat(32),
  };
  expect(decisionAt(2n ** 32n - 1n)).toEqual({
    isAllowed: true,
    reason: '',
    epochs: { ...roots, appEpoch: 2 ** 32 - 1 },
  });
  expect(decisionAt(2n ** 32n)).toEqual({ isAllowed: false, reason: expect.stringContaining('more than 32 bits') });
});
