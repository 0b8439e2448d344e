// Only for peers that run dstack-node 0.4 or earlier. They have no ExchangeEpochs, and show the epochs of one
// application at a time, together with its sealing key (spec/replicas.md section 5).
// A *question* is one such request to the peers. A peer's *record* is the app epoch and the leak that it has shown.
import { withTimeLimit } from '../../lib/async/time-limit.js';
import { KmsClientError } from '../../lib/errors/kms-client-error.js';
import type { EpochSource } from '../authorization/app-authorizer.js';
import type { PeerDoubts } from '../release/env-encrypt-key.js';
import { lastLeakedEpoch } from '../epochs/app-leak.js';
import { differ } from '../epochs/rollbacks.js';
import type { Keyring } from '../keys/keyring.js';
import type { Peer, PeerAnswer, PeerRecord } from './peer.js';
import { RecentQuestions } from './recent-questions.js';

/**
 * A request for a sealing key waits only this many milliseconds for the peers, because its caller may itself be such a
 * peer, in the middle of a release.
 */
const SEALING_PATIENCE_MS = 200;
/**
 * How many questions the requests for sealing keys may cause in about a second. With a policy service, a peer answers
 * only 16 a second.
 */
const SEALING_LIMITS = { forOneCaller: 2, withPolicyFile: 64, withPolicyService: 4 };
/** With a policy service, sealing keys cause no question while releases have caused this many recent ones. */
const BUSY_WITH_RELEASES = 12;

export interface OlderPeerOptions {
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** See `SingleQuestions.ask`. */
  readonly ask: (peer: Peer, appId: string, earliestRoot: number, isBound?: boolean) => Promise<PeerAnswer>;
  /** The recent questions that releases have caused. */
  readonly forReleases: RecentQuestions;
}

export class OlderPeers {
  readonly #options: OlderPeerOptions;
  readonly #sealingQuestions = new RecentQuestions();

  constructor(options: OlderPeerOptions) {
    this.#options = options;
  }

  /**
   * Asks the peers about an application before its sealing key is given out. Anybody may request any sealing key, so
   * these questions are rationed. The result is `unconfirmed` if the ration is used up, or if the peers answer late.
   * @param callerAddress the address of the caller who wants the sealing key
   */
  async beforeSealing(peers: readonly Peer[], appId: string, callerAddress: string): Promise<PeerDoubts> {
    if (!this.#sealingQuestions.has(appId) && !this.#mayAskPeersFor(callerAddress)) return { unconfirmed: true };
    const answer = this.#sealingQuestions.answer(
      appId,
      () => peers.map((peer) => this.update(peer, appId)),
      callerAddress,
    );
    return withTimeLimit<PeerDoubts>(answer, SEALING_PATIENCE_MS, () => ({ unconfirmed: true }));
  }

  /**
   * Asks the peer about one application, and updates this KMS's copy of the peer's record. If the question fails, the
   * result is `unconfirmed` when the peer has limited the rate, and `uncompared` otherwise. Never rejects.
   */
  async update(peer: Peer, appId: string): Promise<PeerDoubts> {
    try {
      // This answer can make this KMS refuse a key, so only the current root may sign it.
      const { currentEpoch } = this.#options.keyring();
      let answer = await this.#options.ask(peer, appId, currentEpoch);
      // Anybody on the network can remove a leak notice, or replay a recent response. An answer that may have been
      // lowered in that way is therefore asked for again on a bound session, which prevents both.
      if (mayBeLoweredByAttacker(peer.records.get(appId), answer))
        answer = await this.#options.ask(peer, appId, currentEpoch, true);
      if (differ(answer, peer.records.get(appId))) peer.changes++;
      // If the peer has been upgraded meanwhile, only the exchange writes its records.
      const isWorthKeeping = answer.appEpoch > 0 || peer.records.has(appId);
      if (peer.state !== 'current' && isWorthKeeping) peer.records.set(appId, answer);
      return {};
    } catch (error) {
      peer.failures++;
      const isRateLimited = error instanceof KmsClientError && error.kmsCode === 'RESOURCE_EXHAUSTED';
      return isRateLimited ? { unconfirmed: true } : { uncompared: true };
    }
  }

  /**
   * True if this caller's request for a sealing key may cause one more question to the peers. The recent questions must
   * be below both the limit for all callers together and the limit for one caller.
   */
  #mayAskPeersFor(callerAddress: string): boolean {
    const recent = this.#sealingQuestions;
    return (
      recent.size < this.#questionLimitForAllCallers() && recent.countFrom(callerAddress) < SEALING_LIMITS.forOneCaller
    );
  }

  /**
   * How many recent questions all requests for sealing keys together may cause. With a policy service, a peer answers
   * few questions, so none is allowed while releases need most of them.
   */
  #questionLimitForAllCallers(): number {
    if (this.#options.policyKind === 'listed') return SEALING_LIMITS.withPolicyFile;
    return this.#options.forReleases.size < BUSY_WITH_RELEASES ? SEALING_LIMITS.withPolicyService : 0;
  }
}

/**
 * True if the peer's new answer lowers its previous record in a way that an attacker on the network could have caused.
 * A lower or missing leak may be a removed notice. A lower app epoch may be a replay, unless the answer is known to be
 * signed no earlier than the previous one.
 */
function mayBeLoweredByAttacker(previous: PeerRecord | undefined, answer: PeerAnswer): boolean {
  if (previous === undefined) return false;
  const mayBeReplayed = answer.appEpoch < previous.appEpoch && answer.signedAt < (previous.signedAt ?? Infinity);
  return mayBeReplayed || lastLeakedEpoch(answer.leak) < lastLeakedEpoch(previous.leak);
}
