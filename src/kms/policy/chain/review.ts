import { SHARED_CHAIN_CA, sharedCa } from '../../config/shared-ca.js';
import type { Chain } from './chain.js';
import { KMS } from './functions.js';
import { blockNumbers, verifyContract } from './kms-contract.js';
import { endingPins } from './pin-problems.js';
import { readCall, readHeader } from './votes.js';

export interface ChainReview {
  readonly summary: string;
  /** About endpoints that have no vote or will lose it, which the quorum hides until another one fails. */
  readonly warnings: readonly string[];
}

/** As `tryChain`, for a command that has no list of weaknesses of its own. */
export async function reviewChain(chain: Chain): Promise<ChainReview> {
  const { summary, warnings } = await tryChain(chain);
  const origins = sharedCa(chain.config);
  if (origins === null) return { summary, warnings };
  const { says, remedy } = SHARED_CHAIN_CA;
  return { summary, warnings: [...warnings, `weakness shared-chain-ca (${origins.join(', ')}): ${says}; ${remedy}`] };
}

/** Tries the contract, and each endpoint by itself. @throws PolicyError BACKEND_CHAIN_UNAVAILABLE */
export function tryChain(chain: Chain): Promise<ChainReview> {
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
      warnings: [
        ...trials.flatMap((trial) =>
          trial.status === 'rejected' ? [`no vote from ${(trial.reason as Error).message}`] : [],
        ),
        ...endingPins(chain.config, Date.now()).map(({ detail }) => detail),
      ],
    };
  });
}
