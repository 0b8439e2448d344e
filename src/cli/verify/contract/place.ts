// Tells a mistake in the options from an outage, which a later attempt could outlast.
import { accessTo } from '../../../kms/policy/chain/access.js';
import type { Chain, View } from '../../../kms/policy/chain/chain.js';
import { KMS } from '../../../kms/policy/chain/functions.js';
import { readQuantity } from '../../../kms/policy/chain/votes.js';
import { readJson } from '../../../lib/encoding/json.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { PolicyError } from '../../../lib/errors/policy-error.js';

/**
 * @returns why the chain cannot be read now; null if it can
 * @throws CommandError USAGE
 */
export async function assertRightPlace(chain: Chain): Promise<PolicyError | null> {
  const { rpcUrls, chainId, quorum } = chain.config;
  const served = Promise.all(rpcUrls.map((_url, index) => chainIdAt(chain, index)));
  try {
    await chain.with(assertDstackKms);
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

async function assertDstackKms({ head, config: { kmsContract, chainId } }: View): Promise<void> {
  const mistake = (reason: string): Error => new CommandError('USAGE', `--contract ${kmsContract} ${reason}`);
  if ((await head.probe(kmsContract, KMS.gatewayAppId)) === null)
    throw mistake(
      (await head.hasCode(kmsContract))
        ? 'is not a DstackKms; if it is the contract of the application, give it as --app-id'
        : `is no contract on chain ${chainId}`,
    );
  if ((await head.probe(kmsContract, KMS.proxiableUUID)) !== null)
    throw mistake('is the implementation of a DstackKms; give the address of its proxy');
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
