import type { ChainConfig } from '../../../config/chain-config.js';
import { PolicyError } from '../../../errors/policy-error.js';
import type { AppAuthorizer, Authorization, PolicyAdvice } from '../../../kms/app-authorizer.js';
import { boundedAppEpochs } from '../app-epochs.js';
import { chainAdvice } from './advice.js';
import type { ChainClocks, View } from './chain.js';
import type { Endpoint } from './endpoint.js';
import type { Question } from './questions.js';
import type * as Reader from './reader.js';
import type { ChainReview } from './review.js';

export interface ChainPolicy extends AppAuthorizer {
  /** @throws PolicyError BACKEND_CHAIN_UNAVAILABLE when nothing can be decided */
  assertUsable(): Promise<void>;
  /** @throws as `assertUsable` */
  review(): Promise<ChainReview>;
  endpoints(): readonly Endpoint[];
  close(): Promise<void>;
}

export interface ChainPolicyOptions extends ChainClocks {
  /** Part of the questions about epochs of applications that one sender may cause (default a quarter). */
  readonly peerShare?: number;
}

/** Decides by the DstackKms contract (spec/chain.md). The ABI library is loaded by this call, not with this module. */
export function createChainPolicy(
  config: ChainConfig,
  { peerShare = 0.25, ...clocks }: ChainPolicyOptions = {},
): ChainPolicy {
  let endpoints: readonly Endpoint[] = [];
  const loaded = import('./reader.js').then((reader) => {
    const chain = new reader.Chain(config, clocks);
    endpoints = chain.quorum.endpoints;
    return { reader, chain };
  });
  const ask = async <T>(key: string, read: (reader: typeof Reader, view: View) => Promise<T>): Promise<T> => {
    const { reader, chain } = await loaded;
    return chain.with((view) => view.answers.get(key, () => read(reader, view)));
  };
  const advice = new WeakMap<Error, PolicyAdvice>();
  const authorize = async (question: Question): Promise<Authorization> => {
    const verdict = await ask(JSON.stringify(question), ({ decide }, view) => decide(view, question));
    if (verdict.isAllowed) return verdict.authorization;
    const refusal = new PolicyError('NOT_REGISTERED', verdict.reason || 'refused without a reason');
    advice.set(refusal, chainAdvice(refusal, question, verdict));
    throw refusal;
  };
  let isLegacy = config.nitroDeviceId === 'legacy';
  return {
    development: false,
    authorizeApp: (info, operation, wanted) => authorize({ as: 'app', info, operation, wanted }),
    authorizeKms: (info, operation, wanted) => authorize({ as: 'kms', info, operation, wanted }),
    appEpoch: boundedAppEpochs(
      (appId) => ask(appId, ({ appEpoch }, view) => appEpoch(view, appId)),
      peerShare,
      clocks.timing?.now,
    ),
    currentRoot: () => ask('root', ({ currentRoot }, view) => currentRoot(view)),
    hasEpochs: () => ask('root', ({ currentRoot }, view) => currentRoot(view)).then(Boolean, () => false),
    sevSnpTcbRequirements: () => ask('minimum', ({ snpMinimum }, view) => snpMinimum(view)),
    async usesLegacyDeviceIds() {
      isLegacy = await ask('legacy', async ({ usesLegacyDeviceIds, generationAt }, view) =>
        usesLegacyDeviceIds(view, await generationAt(view, view.confirmed)),
      ).catch(() => isLegacy);
      return isLegacy;
    },
    info: () => ask('info', ({ publicInfo }, view) => publicInfo(view)),
    advise: (_as, _info, refusal) => advice.get(refusal) ?? { reasons: [], changes: [], allowsImage: false },
    assertUsable: () =>
      ask('usable', async ({ verifyContract, generationAt }, view) => {
        await Promise.all([verifyContract(view), generationAt(view, view.head)]);
      }),
    review: () => loaded.then(({ reader, chain }) => reader.reviewChain(chain)),
    endpoints: () => endpoints,
    close: () => loaded.then(({ chain }) => chain.close()),
  };
}
