// Tells a mistake in the options from an outage, which a later attempt could outlast.
import { accessTo } from '../../../kms/policy/chain/access.ts';
import type { View } from '../../../kms/policy/chain/block.ts';
import type { Chain } from '../../../kms/policy/chain/chain.ts';
import { KMS } from '../../../kms/policy/chain/functions.ts';
import { readQuantity } from '../../../kms/policy/chain/votes.ts';
import { readJson } from '../../../lib/encoding/json.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';

/**
 * @returns why the chain cannot be read now; null if it can
 * @throws CommandError USAGE
 */
export async function assertRightPlace(chain: Chain): Promise<PolicyError | null> {
  const { rpcUrls, chainId, kmsContract, quorum } = chain.config;
  const served = Promise.all(rpcUrls.map((_url, index) => chainIdAt(chain, index)));
  try {
    const { answer: mistake } = await chain.agreed({ subject: 'the contract', read: mistakeIn });
    if (mistake !== null) throw new CommandError('USAGE', `--contract ${kmsContract} ${mistake}`);
    return null;
  } catch (error) {
    if (!(error instanceof PolicyError)) throw error;
    const others = (await served).flatMap((id, index) =>
      id === null || id === chainId ? [] : [`${chain.quorum.endpoints[index]?.origin} serves chain ${id}`],
    );
    if (others.length < quorum) return error;
    throw new CommandError('USAGE', `--chain-id is ${chainId}, but ${others.join(', and ')}`);
  }
}

/** Says what is wrong with the address of the contract; null if it is that of a DstackKms. */
async function mistakeIn({ head, config: { kmsContract, chainId } }: View): Promise<string | null> {
  if ((await head.probe(kmsContract, KMS.gatewayAppId)) === null)
    return (await head.hasCode(kmsContract))
      ? 'is not a DstackKms; if it is the contract of the application, give it as --app-id'
      : `is no contract on chain ${chainId}`;
  const isImplementation = (await head.probe(kmsContract, KMS.proxiableUUID)) !== null;
  return isImplementation ? 'is the implementation of a DstackKms; give the address of its proxy' : null;
}

/** null for any failure, whose text could quote the provider's key. */
async function chainIdAt({ config, lines }: Chain, index: number): Promise<number | null> {
  try {
    const { url, headers } = await accessTo(config.rpcUrls[index] ?? '', undefined, {});
    const response = await lines[index]?.http.request(url, {
      body: JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'eth_chainId', params: [] }),
      headers: { 'content-type': 'application/json', ...headers },
      timeoutMs: config.timeoutMs,
      maxBytes: 4096,
    });
    return response === undefined ? null : readQuantity(readJson(response.body));
  } catch {
    return null;
  }
}
