import { type ChainConfig, chainOf, chainTable, isOpenToOthers } from '../../kms/config/chain-config.ts';
import { CommandError } from '../../lib/errors/command-error.ts';
import type { ChainOptions } from './options.ts';

export type ChainPlace = Pick<ChainOptions, 'rpcUrl' | 'contract' | 'chainId' | 'blockTag'>;

/**
 * The chain that options name. `ETH_RPC_URL` keeps the providers' keys out of the arguments.
 * @returns null if the endpoints, the contract or the id of the chain are missing
 * @throws CommandError USAGE
 */
export function configOfOptions(
  { rpcUrl, contract, chainId, blockTag }: ChainPlace,
  environment: NodeJS.ProcessEnv,
): ChainConfig | null {
  const urls = rpcUrl ?? environment['ETH_RPC_URL']?.split(',');
  if (urls === undefined || contract === undefined || chainId === undefined) return null;
  const parsed = chainTable.safeParse({
    rpc_urls: urls,
    kms_contract: contract,
    chain_id: chainId,
    block_tag: blockTag,
  });
  if (!parsed.success) {
    const problems = parsed.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`);
    throw new CommandError('USAGE', problems.join('; '));
  }
  const plain = urls.find(isOpenToOthers);
  if (plain === undefined) return chainOf(parsed.data);
  throw new CommandError(
    'USAGE',
    `${new URL(plain).origin} is plain http, so anybody on the path can forge its answers; use https`,
  );
}
