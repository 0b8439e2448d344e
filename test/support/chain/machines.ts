import { onTestFinished } from 'vitest';
import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { chainOf, chainTable } from '../../../src/kms/config/chain-config.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';
import { type ChainPolicy, createChainPolicy } from '../../../src/kms/policy/chain/chain-policy.ts';
import { KMS } from '../../../src/kms/policy/chain/functions.ts';
import { SYSTEM_TIMING } from '../../../src/lib/async/timing.ts';
import type { TestChain } from './test-chain.ts';

export const filled = (byte: number, length = 32): Hex => `0x${Buffer.alloc(length, byte).toString('hex')}`;

export const [APP_ID, COMPOSE, OS_IMAGE, DEVICE, MEASUREMENT] = [
  filled(0xa1, 20),
  filled(0xc0),
  filled(5),
  filled(0xdd),
  filled(0xee),
];

export const MACHINE: BootInfo = {
  teeVariant: 'dstack-tdx',
  appId: APP_ID.slice(2),
  composeHash: COMPOSE.slice(2),
  osImageHash: OS_IMAGE.slice(2),
  deviceId: DEVICE.slice(2),
  mrAggregated: MEASUREMENT.slice(2),
  mrSystem: '',
  instanceId: '',
  keyProviderInfo: '',
  tcbStatus: 'UpToDate',
  advisoryIds: [],
};

export async function addRoot({ chain, kms }: TestChain, epoch: number): Promise<void> {
  await chain.send(
    kms,
    'registerRootEpoch(bytes,bytes,string)',
    filled(epoch, 91),
    filled(epoch, 33),
    'https://kms.example/',
  );
}

export async function activateRoot({ chain, kms }: TestChain, epoch: number): Promise<void> {
  const call = KMS.rootEpoch(BigInt(epoch));
  const [, , , hash] = call.decode(await chain.rpc('eth_call', { to: kms, data: call.data }, 'latest'));
  await chain.send(kms, 'activateRootEpoch(uint256,bytes32)', BigInt(epoch), hash);
}

/** A policy whose clock stands still. @returns a function that lets seconds pass, and gives the policy */
export function steppedPolicy(
  settings: object,
  clock = () => Date.now() / 1000,
  environment: NodeJS.ProcessEnv = {},
): (seconds?: number) => ChainPolicy {
  let now = 0;
  const sleep = async (ms: number): Promise<void> => void (now += ms);
  const policy = createChainPolicy(chainOf(chainTable.parse({ timeout: 30, ...settings })), {
    clock,
    environment,
    timing: { ...SYSTEM_TIMING, now: () => now, sleep },
  });
  onTestFinished(() => policy.close());
  return (seconds = 1) => {
    now += seconds * 1000;
    return policy;
  };
}
