import type { Chain } from './chain.js';
import { KMS } from './functions.js';
import { blockNumbers, verifyContract } from './kms-contract.js';
import { readCall, readHeader } from './votes.js';

export interface ChainReview {
  readonly summary: string;
  /** About endpoints without a vote, which the quorum hides until another one fails. */
  readonly warnings: readonly string[];
}

/** Tries the contract, and each endpoint by itself. @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
export function reviewChain(chain: Chain): Promise<ChainReview> {
  return chain.with(async (view) => {
    const { hasEpochs } = await verifyContract(view);
    const { kmsContract: to, blockTag } = view.config;
    const at = { blockHash: view.confirmed.header.hash, requireCanonical: true };
    const trials = await Promise.allSettled(
      chain.quorum.endpoints.map(async (endpoint) => {
        await chain.headOf(endpoint);
        await endpoint.ask('eth_getBlockByNumber', [blockTag, false], readHeader);
        await endpoint.ask('eth_call', [{ to, data: KMS.gatewayAppId.data }, at], readCall);
      }),
    );
    return {
      summary: `DstackKms ${hasEpochs ? 'with' : 'without'} epochs; ${blockNumbers(view)}`,
      warnings: trials.flatMap((trial) =>
        trial.status === 'rejected' ? [`no vote from ${(trial.reason as Error).message}`] : [],
      ),
    };
  });
}
