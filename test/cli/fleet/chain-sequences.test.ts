// A seeded sequence of requests under a Safe and a timelock (docs/design/testing.md). FLEET_SEED plays another one.
import { setTimeout as sleep } from 'node:timers/promises';
import { it } from 'vitest';
import { keccak } from '../../../src/kms/policy/chain/abi.ts';
import { DELAY_SECONDS, startFleetOnChain } from '../../support/fleet/fleet-on-chain.ts';
import { Player } from '../../support/fleet/requests/player.ts';

const SEED = Number(process.env['FLEET_SEED'] ?? 1);
const fleet = await startFleetOnChain();
const { node, governance, operator, files } = fleet;

async function kmss(): Promise<string[]> {
  const topics = [keccak('EpochPolicyChanged(bytes32,bytes32,uint256,bool)'), keccak('kms-aggregated-mr')];
  const events = await node.chain.rpc<{ topics: string[] }[]>('eth_getLogs', { fromBlock: '0x0', topics });
  return events.map((event) => String(event.topics[2]).slice(2));
}

it(`seed ${SEED} keeps the invariants, and its waits lead to a fleet at rest`, { timeout: 1_200_000 }, async () => {
  operator.edit(/^identity\..*/m, '');
  await fleet.setUp();
  const world = {
    ...fleet,
    kmss,
    offered: () => files().flatMap((file) => /(\d+)\.json$/.exec(file)?.slice(1).map(Number) ?? []),
    passDelay: () => governance.passDelay().then(() => sleep(1_100)),
    hasDelay: async () => (await fleet.read(governance.timelock, 'getMinDelay()', 'uint256')) === BigInt(DELAY_SECONDS),
    lastStepOfLeak: null,
  };
  await new Player(world, SEED).play();
});
