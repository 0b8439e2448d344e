// A KMS before 0.5 shows its epochs for one application at a time, with the sealing key (spec/replicas.md section 5).
import { verifySealingKey } from '../../client/sealing-key.js';
import { KmsClientError } from '../../lib/errors/kms-client-error.js';
import type { EpochSource, KeyEpochs, NamedEpochs } from '../app-authorizer.js';
import type { PeerDoubts } from '../env-encrypt-key.js';
import { NO_LEAK, readLeakNotice } from '../epochs/app-leak.js';
import { differ } from '../epochs/rollbacks.js';
import type { AppRecord } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import type { Peer } from './peer.js';

/** Milliseconds for which a question counts after its end. */
const REUSE_MS = 1_000;
/** Questions that count at one time. With a policy service, a peer answers 16 a second, and releases come first. */
const SEALING_LIMITS = { ofSender: 2, withFile: 64, withService: 4, besideReleases: 12 };

type Questions = Map<string, { readonly sender: string; readonly done: Promise<PeerDoubts> }>;

interface Shown extends KeyEpochs, AppRecord {
  /** Unix seconds. */
  readonly signedAt: number;
}

export interface QuestionOptions {
  readonly policyKind: EpochSource['kind'];
  readonly keyring: () => Keyring;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** A question also makes the peer look the application up in its policy, and record it. */
export class SingleQuestions {
  readonly #options: QuestionOptions;
  readonly #forReleases: Questions = new Map();
  readonly #forSealing: Questions = new Map();

  constructor(options: QuestionOptions) {
    this.#options = options;
  }

  /** As `update`, unless it was asked a moment ago under the same epochs of the policy. */
  beforeRelease(peers: readonly Peer[], appId: string, named: NamedEpochs): Promise<PeerDoubts> {
    return this.#updateAll(this.#forReleases, `${appId} ${named.appEpoch} ${named.leakedAppEpoch}`, peers, appId);
  }

  /** As `update`, within limits, since anybody may ask for any sealing key. */
  async beforeSealing(peers: readonly Peer[], appId: string, sender: string): Promise<PeerDoubts> {
    const asked = this.#forSealing;
    const { ofSender, withFile, withService, besideReleases } = SEALING_LIMITS;
    const spare = this.#forReleases.size < besideReleases ? withService : 0;
    const hasRoom =
      asked.size < (this.#options.policyKind === 'listed' ? withFile : spare) &&
      [...asked.values()].filter((one) => one.sender === sender).length < ofSender;
    if (!hasRoom && !asked.has(appId)) return { unconfirmed: true };
    return this.#updateAll(asked, appId, peers, appId, sender);
  }

  #updateAll(asked: Questions, key: string, peers: readonly Peer[], appId: string, sender = ''): Promise<PeerDoubts> {
    const known = asked.get(key);
    if (known !== undefined) return known.done;
    const answers = peers.map((peer) => (peer.state === 'current' ? peer.askAbout(appId) : this.update(peer, appId)));
    const done = Promise.all(answers).then((each) => Object.assign({}, ...each));
    asked.set(key, { sender, done });
    return done.finally(() => setTimeout(() => asked.delete(key), REUSE_MS).unref());
  }

  /** Brings one of the peer's `records` up to date, or says why it could not. */
  async update(peer: Peer, appId: string): Promise<PeerDoubts> {
    try {
      // This answer can refuse a key, so no retired root may give it.
      const { currentEpoch } = this.#options.keyring();
      let shown = await this.ask(peer, appId, currentEpoch);
      // Anybody on the way can remove a notice, or replay a response of some minutes ago.
      if (isTakenBack(peer.records.get(appId), shown)) shown = await this.ask(peer, appId, currentEpoch, true);
      if (differ(shown, peer.records.get(appId))) peer.changes++;
      if (peer.state !== 'current' && (shown.appEpoch > 0 || peer.records.has(appId))) peer.records.set(appId, shown);
      return {};
    } catch (error) {
      peer.failures++;
      const isLimited = error instanceof KmsClientError && error.kmsCode === 'RESOURCE_EXHAUSTED';
      return isLimited ? { unconfirmed: true } : { uncompared: true };
    }
  }

  /** The application's root signs both epochs. @param from the earliest root that counts. @throws KmsClientError */
  async ask({ link }: Peer, appId: string, from: number, isBound = false): Promise<Shown> {
    const keyring = this.#options.keyring();
    const response = await link.call('GetSealedEnvPubKey', { app_id: appId }, keyring.at(from).rootCaKey.spki, isBound);
    const named = response.has('root_epoch') ? response.integer('root_epoch', keyring.currentEpoch) : 0;
    const rootEpoch = Math.max(from, named);
    const request = { appId: Buffer.from(appId, 'hex'), legacy: false, now: this.#options.clock() };
    const { epochs } = verifySealingKey(response, keyring.at(rootEpoch).k256.publicKey, request);
    const leak = response.has('leak_notice')
      ? readLeakNotice(response.hex('leak_notice', null), keyring.current, response.hex('signature', null))
      : undefined;
    return { rootEpoch, appEpoch: epochs?.appEpoch ?? 0, leak, signedAt: Number(response.value('timestamp')) };
  }
}

/** True when a response withdraws what the peer showed last, without a signature that says so. */
function isTakenBack(last: ReturnType<Peer['records']['get']>, next: Shown): boolean {
  if (last === undefined) return false;
  const isEarlier = next.appEpoch < last.appEpoch && next.signedAt < (last.signedAt ?? Infinity);
  return isEarlier || (next.leak?.appEpoch ?? NO_LEAK) < (last.leak?.appEpoch ?? NO_LEAK);
}
