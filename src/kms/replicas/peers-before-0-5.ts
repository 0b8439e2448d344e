// Only for peers that run dstack-node 0.4 or earlier. They have no ExchangeEpochs, and show the epochs of one
// application at a time, together with its sealing key (spec/replicas.md section 5).
import { withTimeLimit } from '../../lib/async/time-limit.js';
import { KmsClientError } from '../../lib/errors/kms-client-error.js';
import type { EpochSource } from '../app-authorizer.js';
import type { PeerDoubts } from '../env-encrypt-key.js';
import { lastLeakedEpoch } from '../epochs/app-leak.js';
import { differ } from '../epochs/rollbacks.js';
import type { Keyring } from '../keyring.js';
import type { Peer, PeerAnswer, PeerRecord } from './peer.js';
import { RecentQuestions } from './recent-questions.js';

/** A sealing key waits only this many milliseconds, because its caller may be such a peer, in the middle of a release. */
const SEALING_PATIENCE_MS = 200;
/** The most recent questions that sealing keys may cause. With a policy service, a peer answers only 16 a second. */
const SEALING_LIMITS = { forOneSender: 2, withPolicyFile: 64, withPolicyService: 4 };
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
  readonly #forSealing = new RecentQuestions();

  constructor(options: OlderPeerOptions) {
    this.#options = options;
  }

  /** Updates the peers' records of an application. This is rationed, because anybody may ask for any sealing key. */
  async beforeSealing(peers: readonly Peer[], appId: string, sender: string): Promise<PeerDoubts> {
    if (!this.#forSealing.has(appId) && !this.#hasRoomFor(sender)) return { unconfirmed: true };
    const answer = this.#forSealing.answer(appId, () => peers.map((peer) => this.update(peer, appId)), sender);
    return withTimeLimit<PeerDoubts>(answer, SEALING_PATIENCE_MS, () => ({ unconfirmed: true }));
  }

  /** Updates the peer's record of one application. If that fails, the result says why. Never rejects. */
  async update(peer: Peer, appId: string): Promise<PeerDoubts> {
    try {
      // This answer can make this KMS refuse a key, so only the current root may sign it.
      const { currentEpoch } = this.#options.keyring();
      let answer = await this.#options.ask(peer, appId, currentEpoch);
      // Anybody on the network can remove a leak notice, or replay a recent response. A bound session prevents both.
      if (takesBackWithoutProof(peer.records.get(appId), answer))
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

  #hasRoomFor(sender: string): boolean {
    const recent = this.#forSealing;
    return recent.size < this.#limitForAllSenders() && recent.countFrom(sender) < SEALING_LIMITS.forOneSender;
  }

  #limitForAllSenders(): number {
    if (this.#options.policyKind === 'listed') return SEALING_LIMITS.withPolicyFile;
    return this.#options.forReleases.size < BUSY_WITH_RELEASES ? SEALING_LIMITS.withPolicyService : 0;
  }
}

/** True if `next` lowers the leak, or lowers the app epoch without being signed at least as late as `last`. */
function takesBackWithoutProof(last: PeerRecord | undefined, next: PeerAnswer): boolean {
  if (last === undefined) return false;
  const mayBeReplayed = next.appEpoch < last.appEpoch && next.signedAt < (last.signedAt ?? Infinity);
  return mayBeReplayed || lastLeakedEpoch(next.leak) < lastLeakedEpoch(last.leak);
}
