// The chain of a stored cloud set-up. The same steps give the same addresses, so the stored Safe files can rebuild it.
import { createRequire } from 'node:module';
import { type Checkout, readJson, type Untyped } from './checkout.ts';

const TIMELOCK = '@openzeppelin/contracts/build/contracts/TimelockController.json';

export interface CloudChain {
  readonly url: string;
  readonly contract: string;
  readonly timelock: string;
  /** The options that name it to `dstack chain`. */
  readonly options: string;
  /** Sends the calls of a file as the timelock's only proposer, lets the delay pass, and finalizes. */
  importFile(path: string): Promise<void>;
}

/**
 * Runs `work` while a DstackKms with epochs is on a local chain, with a timelock as its owner.
 * @param delay in seconds: the timelock's first delay, and the time that passes after each file
 */
export async function withCloudChain(
  checkout: Checkout,
  delay: Record<'first' | 'later', number>,
  work: (chain: CloudChain) => Promise<void>,
): Promise<void> {
  const anvil = await checkout.call('startAnvil', ['--slots-in-an-epoch', '1', '--auto-impersonate']);
  try {
    const node = new (await checkout.load('DevelopmentChain'))(anvil.url);
    const [, safe] = await node.rpc('eth_accounts');
    const { bytecode } = createRequire(import.meta.url)(TIMELOCK);
    const roles = [BigInt(delay.first), [safe], [safe], `0x${'00'.repeat(20)}`];
    const timelock = await node.deploy(bytecode, 'uint256,address[],address[],address', ...roles);
    const contract = await node.deployKms('epochs');
    await node.send(contract, 'transferOwnership(address)', timelock);
    await node.rpc('anvil_mine', 3, 0);
    const importFile = async (path: string): Promise<void> => {
      for (const { to, data } of readJson(path).transactions as Untyped[])
        await node.transact({ from: safe, to, data });
      await node.rpc('evm_increaseTime', delay.later);
      await node.rpc('anvil_mine', 3, 0);
    };
    const options = `--rpc-url ${anvil.url} --contract ${contract} --chain-id 31337`;
    await work({ url: anvil.url, contract, timelock, options, importFile });
  } finally {
    await anvil.stop();
  }
}
