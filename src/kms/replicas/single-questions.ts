import { verifySealingKey } from '../../client/sealing-key.js';
import type { EpochSource, NamedEpochs } from '../authorization/app-authorizer.js';
import type { PeerDoubts } from '../release/env-encrypt-key.js';
import { readLeakNotice } from '../epochs/app-leak.js';
import type { Keyring } from '../keys/keyring.js';
import type { Peer, PeerAnswer } from './peer.js';
import { OlderPeers } from './peers-before-0-5.js';
import { RecentQuestions } from './recent-questions.js';

export interface QuestionOptions {
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** Asks peers about one application. That also makes a peer look the application up in its policy, and record it. */
export class SingleQuestions {
  readonly olderPeers: OlderPeers;
  readonly #options: QuestionOptions;
  readonly #forReleases = new RecentQuestions();

  constructor(options: QuestionOptions) {
    this.#options = options;
    this.olderPeers = new OlderPeers({
      policyKind: options.policyKind,
      keyring: options.keyring,
      ask: (...question) => this.ask(...question),
      forReleases: this.#forReleases,
    });
  }

  /**
   * Asks these peers about an application before its keys are released, which updates this KMS's copies of their
   * records. A recent answer is used again if the policy named the same epochs then.
   * @param named the app epoch and the last leaked epoch that this KMS's policy names now
   */
  beforeRelease(peers: readonly Peer[], appId: string, named: NamedEpochs): Promise<PeerDoubts> {
    const update = (peer: Peer): Promise<PeerDoubts | void> =>
      peer.state === 'current' ? peer.askAbout(appId) : this.olderPeers.update(peer, appId);
    return this.#forReleases.answer(`${appId} ${named.appEpoch} ${named.leakedAppEpoch}`, () => peers.map(update));
  }

  /**
   * Asks a peer for an application's sealing key, and returns the epochs and the leak that the response shows. The
   * root's signature on the key covers the root epoch and the app epoch. The leak notice has a MAC of its own.
   * @param earliestRoot the epoch of the earliest root whose signature is accepted
   * @param isBound true to demand that the peer also proves the TLS session
   * @throws KmsClientError
   */
  async ask({ link }: Peer, appId: string, earliestRoot: number, isBound = false): Promise<PeerAnswer> {
    const keyring = this.#options.keyring();
    const askedRoot = keyring.at(earliestRoot).rootCaKey.spki;
    const response = await link.call('GetSealedEnvPubKey', { app_id: appId }, askedRoot, isBound);
    const namedRoot = response.has('root_epoch') ? response.integer('root_epoch', keyring.currentEpoch) : 0;
    const rootEpoch = Math.max(earliestRoot, namedRoot);
    const request = { appId: Buffer.from(appId, 'hex'), legacy: false, now: this.#options.clock() };
    const { epochs } = verifySealingKey(response, keyring.at(rootEpoch).k256.publicKey, request);
    const leak = response.has('leak_notice')
      ? readLeakNotice(response.hex('leak_notice', null), keyring.current, response.hex('signature', null))
      : undefined;
    return { rootEpoch, appEpoch: epochs?.appEpoch ?? 0, leak, signedAt: Number(response.value('timestamp')) };
  }
}
