import { verifySealingKey } from '../../client/sealing-key.ts';
import type { EpochSource, NamedEpochs } from '../authorization/app-authorizer.ts';
import { readLeakNotice } from '../epochs/app-leak.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { Peer, PeerAnswer } from './peer.ts';

/** An answer is used again for this many milliseconds after it has arrived. */
const REUSE_MS = 1_000;

export interface QuestionOptions {
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** Asks peers about one application. That also makes a peer look the application up in its policy, and record it. */
export class SingleQuestions {
  readonly #options: QuestionOptions;
  /** The questions for releases that are under way, or were answered a moment ago. */
  readonly #recent = new Map<string, Promise<unknown>>();

  constructor(options: QuestionOptions) {
    this.#options = options;
  }

  /**
   * Asks these peers about an application before its keys are released, which updates this KMS's copies of their
   * records. A recent answer is used again if the policy named the same epochs then.
   * @param named the app epoch and the last leaked epoch that this KMS's policy names now
   */
  beforeRelease(peers: readonly Peer[], appId: string, named: NamedEpochs): Promise<unknown> {
    const key = `${appId} ${named.appEpoch} ${named.leakedAppEpoch}`;
    const recent = this.#recent.get(key);
    if (recent !== undefined) return recent;
    const answer = Promise.all(peers.map((peer) => peer.askAbout(appId)));
    this.#recent.set(key, answer);
    return answer.finally(() => setTimeout(() => this.#recent.delete(key), REUSE_MS).unref());
  }

  /**
   * Asks a peer for an application's sealing key, and returns the epochs and the leak that the response shows. The
   * root's signature on the key covers the root epoch and the app epoch. The leak notice has a MAC of its own.
   * @throws KmsClientError
   */
  async ask({ link }: Peer, appId: string): Promise<PeerAnswer> {
    const keyring = this.#options.keyring();
    const askedRoot = keyring.at(0).rootCaKey.spki;
    const response = await link.call('GetSealedEnvPubKey', { app_id: appId }, askedRoot);
    const rootEpoch = response.has('root_epoch') ? response.integer('root_epoch', keyring.currentEpoch) : 0;
    const request = { appId: Buffer.from(appId, 'hex'), legacy: false, now: this.#options.clock() };
    const { epochs } = verifySealingKey(response, keyring.at(rootEpoch).k256.publicKey, request);
    const leak = response.has('leak_notice')
      ? readLeakNotice(response.hex('leak_notice', null), keyring.current, response.hex('signature', null))
      : undefined;
    return { rootEpoch, appEpoch: epochs?.appEpoch ?? 0, leak };
  }
}
