import type { ChainConfig } from '../../config/chain-config.ts';
import { PolicyError } from '../../../lib/errors/policy-error.ts';
import { diagnosed } from '../../../lib/errors/diagnostic.ts';
import type { AppAuthorizer, Authorization, CurrentRoot, PolicyAdvice } from '../../authorization/app-authorizer.ts';
import { SYSTEM_TIMING } from '../../../lib/async/timing.ts';
import type { Problem } from '../../health/readiness.ts';
import { isAboutEntry } from '../contract-advice.ts';
import type { View } from './block.ts';
import type { Chain, ChainSurroundings } from './chain.ts';
import type { Endpoint } from './endpoint.ts';
import type { PublishedRoot } from './kms-contract.ts';
import { endingPins, refusedPins } from './pin-problems.ts';
import { PublicResults } from './public-results.ts';
import type { DecisionRequest } from './requests.ts';
import type * as Reader from './reader.ts';
import type { ChainReview } from './review.ts';
import { type Agreement, confirmedByAll, type Round } from './round.ts';
import type { Denial } from './verdict.ts';

/** `info`, `appEpoch` and `assertUsable` decide no release, so they are answered as by `forAnybody`. */
export interface ChainPolicy extends AppAuthorizer {
  /** The same policy with older results at a bounded cost. Ask it about no machine but this KMS. */
  readonly forAnybody: AppAuthorizer;
  /** @throws PolicyError BACKEND_CHAIN_UNAVAILABLE when nothing can be decided */
  assertUsable(): Promise<void>;
  /** @throws as `assertUsable` */
  review(): Promise<ChainReview>;
  /** `kmsInfo` by the newest blocks; null while it names no key. @throws as `assertUsable` */
  publishedRoot(): Promise<PublishedRoot | null>;
  endpoints(): readonly Endpoint[];
  /** About pinned CAs that end soon, or no longer vouch for their endpoint. Sends nothing. */
  warnings(): readonly Problem[];
  close(): Promise<void>;
}

export interface ChainPolicyOptions extends ChainSurroundings {
  /** 1 where all callers have one address. Otherwise senders share the queries about epochs of applications. */
  readonly peerShare?: number;
}

type Read<T> = (reader: typeof Reader, round: Round) => Promise<T>;

/** One way of reading the chain. */
interface Source {
  ask<T>(key: string, read: Read<T>, isGood?: (result: T) => boolean): Promise<T>;
  /** Told what a quorum says of the roots. */
  sawRoots(sighting: Sighting): void;
}

/** The roots that a source has found last, and the blocks that had them. */
interface Sighting {
  readonly roots: string;
  readonly round: Round;
  readonly confirmedBlock: number;
}

/** Decides by the DstackKms contract (spec/chain.md). The ABI library is loaded by this call, not with this module. */
export function createChainPolicy(
  config: ChainConfig,
  { peerShare = 0.25, ...surroundings }: ChainPolicyOptions = {},
): ChainPolicy {
  let endpoints: readonly Endpoint[] = [];
  let readers: { readonly chain: Chain; readonly publicResults: PublicResults } | undefined;
  const { timing = SYSTEM_TIMING } = surroundings;
  const loaded = import('./reader.ts').then((reader) => {
    const chain = new reader.Chain(config, surroundings);
    endpoints = chain.quorum.endpoints;
    const publicResults = new PublicResults(chain.withAllowances(), () => timing.now(), peerShare < 1);
    readers = { chain, publicResults };
    return { reader, ...readers };
  });
  // The KMS serves by the roots that either source finds first. It would take the other's older results for a policy that
  // has gone back, so the other catches up at once.
  let [byPublic, byRelease]: (Sighting | undefined)[] = [];
  let followed: Sighting | undefined;
  const followRelease = (): void => {
    if (byPublic === undefined || byRelease === undefined || !overtakes(byRelease, byPublic)) return;
    followed = byPublic = byRelease;
    readers?.publicResults.follow(followed.round);
  };
  const older: Source = {
    async ask(key, read, isGood) {
      const { reader, publicResults } = await loaded;
      const get = () => publicResults.get(key, (round) => read(reader, round), isGood);
      const before = followed;
      const result = await get();
      return followed === before ? result : get();
    },
    sawRoots(sighting) {
      byPublic = sighting;
      if (byRelease !== undefined && !overtakes(byPublic, byRelease)) return followRelease();
      byRelease = byPublic;
      readers?.chain.forgetRound();
    },
  };
  const fresh: Source = {
    ask: (key, read) =>
      loaded.then(({ reader, chain }) => chain.with((round) => round.results.get(key, () => read(reader, round)))),
    sawRoots(sighting) {
      byRelease = sighting;
      followRelease();
    },
  };
  const advice = new WeakMap<Error, PolicyAdvice>();
  const common: Pick<AppAuthorizer, 'development' | 'appEpoch' | 'appRootEpoch' | 'info' | 'advise'> = {
    development: false,
    async appEpoch(appId, sender) {
      const { reader, publicResults } = await loaded;
      const epoch = await publicResults.aboutApp(
        appId,
        sender,
        { subject: 'the roots', read: async (view) => (await reader.generationAt(view, view.confirmed)).rootCount > 0 },
        { subject: "the application's epoch", read: (view) => reader.appEpoch(view, appId) },
      );
      return epoch ?? 0;
    },
    appRootEpoch: async () => undefined,
    info: () =>
      older.ask('info', async ({ publicFacts, publicInfo }, round) => {
        const found = await round.agreed({ subject: 'the contract', read: publicFacts });
        return publicInfo(config, found.answer, confirmedByAll(found));
      }),
    advise: (_as, _info, refusal) => advice.get(refusal) ?? { reasons: [], changes: [], allowsImage: false },
  };
  return {
    ...common,
    ...decisions(config, fresh, advice),
    forAnybody: { ...common, ...decisions(config, older, advice) },
    assertUsable: () =>
      answerOf(older, 'the contract', async ({ verifyContract, generationAt }, view) => {
        await Promise.all([verifyContract(view), generationAt(view, view.head)]);
      }),
    review: () => loaded.then(({ reader, chain }) => reader.reviewChain(chain)),
    publishedRoot: () => answerOf(fresh, 'kmsInfo', ({ publishedRoot }, view) => publishedRoot(view)),
    endpoints: () => endpoints,
    warnings: () => [...refusedPins(config, readers?.chain.lines ?? []), ...endingPins(config, Date.now())],
    close: () => loaded.then(({ chain }) => chain.close()),
  };
}

function decisions(
  config: ChainConfig,
  source: Source,
  advice: WeakMap<Error, PolicyAdvice>,
): Omit<AppAuthorizer, 'development' | 'appEpoch' | 'appRootEpoch' | 'info' | 'advise'> {
  const { ask, sawRoots } = source;
  const authorize = async (request: DecisionRequest): Promise<Authorization> => {
    const { answer: verdict, voters } = await ask(
      JSON.stringify(request),
      async ({ decide }, round) => {
        const found = await round.agreed({
          subject: 'the decision',
          read: (view) => decide(view, request),
          // Refusals agree whatever their reasons are.
          voteOf: (answer) => answer.isAllowed && answer.authorization,
        });
        if (found.answer.isAllowed) sawRoots(sightingOf(found.answer.authorization.epochs, round, found));
        return found;
      },
      ({ answer }) => answer.isAllowed,
    );
    if (verdict.isAllowed) return { ...verdict.authorization, ...headsOf(voters) };
    const refusal = new PolicyError('NOT_REGISTERED', verdict.reason || 'refused without a reason');
    advice.set(refusal, chainAdvice(refusal, request, verdict));
    throw refusal;
  };
  const root = (): Promise<CurrentRoot | undefined> =>
    ask('root', async ({ currentRoot }, round) => {
      const found = await round.agreed({ subject: 'the current root', read: currentRoot });
      sawRoots(sightingOf(found.answer, round, found));
      return found.answer;
    });
  let isLegacy = config.nitroDeviceId === 'legacy';
  return {
    authorizeApp: (info, operation, wanted) => authorize({ as: 'app', info, operation, wanted }),
    authorizeKms: (info, operation, wanted) => authorize({ as: 'kms', info, operation, wanted }),
    currentRoot: root,
    epochSource: {
      kind: 'monotonic',
      unconfirmedRoot: () =>
        answerOf(source, 'the root at the head', ({ currentRoot }, view) => currentRoot(view, view.head)),
      omitsVersion: ({ appId, composeHash }, epoch) =>
        answerOf(source, `version ${composeHash} of ${appId} in app epoch ${epoch}`, ({ omitsVersion }, view) =>
          omitsVersion(view, appId, composeHash, epoch),
        ),
    },
    hasEpochs: () => root().then(Boolean, () => false),
    sevSnpTcbRequirements: () => answerOf(source, 'the minimum firmware', ({ snpMinimum }, view) => snpMinimum(view)),
    async usesLegacyDeviceIds() {
      isLegacy = await answerOf(source, 'the kind of device ids', async ({ usesLegacyDeviceIds, generationAt }, view) =>
        usesLegacyDeviceIds(view, await generationAt(view, view.confirmed)),
      ).catch(() => isLegacy);
      return isLegacy;
    },
  };
}

/** A value on all of which a quorum agrees. @param subject is also the key under which callers share it */
function answerOf<T>(
  source: Source,
  subject: string,
  read: (reader: typeof Reader, view: View) => Promise<T>,
): Promise<T> {
  return source.ask(subject, async (reader, round) => {
    const { answer } = await round.agreed({ subject, read: (view) => read(reader, view) });
    return answer;
  });
}

function headsOf(voters: Agreement<unknown>['voters']): Pick<Authorization, 'policyVersion' | 'policyHeads'> {
  const policyHeads = voters.map(({ origin, view }) => {
    const { number, hash } = view.head.header;
    return { endpoint: origin, block: number, hash: hash.slice(2) };
  });
  return { policyVersion: policyHeads[0]?.hash, policyHeads };
}

function sightingOf(roots: CurrentRoot | undefined, round: Round, found: Agreement<unknown>): Sighting {
  return {
    roots: `${roots?.rootEpochHash} ${roots?.latestRootEpochHash}`,
    round,
    confirmedBlock: confirmedByAll(found),
  };
}

function overtakes(one: Sighting, other: Sighting): boolean {
  return one.roots !== other.roots && one.confirmedBlock >= other.confirmedBlock;
}

/** It names no value of the machine: whoever is registered gets keys, so the operator must compute those. */
function chainAdvice(refusal: Error, { as, wanted }: DecisionRequest, { reason, isPending }: Denial): PolicyAdvice {
  const [what, root_epoch] = ['the entries of your machine', wanted?.rootEpoch ?? ''];
  const text =
    as === 'kms'
      ? diagnosed(what, 'CHAIN_LACKS_KMS', { root_epoch })
      : diagnosed(what, 'CHAIN_LACKS_APP', { root_epoch, app_epoch: wanted?.appEpoch ?? '' });
  return {
    reasons: [refusal],
    changes: isPending || !isAboutEntry(reason) ? [] : [{ place: 'the contracts', text }],
    allowsImage: false,
  };
}
