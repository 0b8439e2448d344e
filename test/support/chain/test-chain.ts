import { DEVELOPMENT_CHAIN_ID, startAnvil } from '../../../src/cli/dev/chain/anvil.ts';
import { type ContractGeneration, DevelopmentChain } from '../../../src/cli/dev/chain/development-chain.ts';
import type { Hex } from '../../../src/kms/policy/chain/abi.ts';

export interface TestChain {
  readonly chain: DevelopmentChain;
  /** The proxy of an empty DstackKms. */
  readonly kms: Hex;
  /** `[core.auth_api.chain]`. A KMS sees a transaction a second after it at the latest. */
  readonly settings: Record<string, unknown>;
  stop(): Promise<void>;
}

/** Anvil with the development contracts. It mines a block for each transaction, and no others. */
export async function startTestChain(generation: ContractGeneration = 'epochs'): Promise<TestChain> {
  const anvil = await startAnvil();
  const chain = new DevelopmentChain(anvil.url);
  const kms = await chain.deployKms(generation);
  const settings = { rpc_urls: [anvil.url], kms_contract: kms, chain_id: DEVELOPMENT_CHAIN_ID, block_tag: 'latest' };
  return { chain, kms, settings, stop: () => anvil.stop(1000) };
}
