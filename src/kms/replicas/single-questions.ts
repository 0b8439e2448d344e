// A KMS before 0.5 shows its epochs for one application at a time, with the sealing key (spec/replicas.md section 5).
import { verifySealingKey } from '../../client/sealing-key.js';
import { BoundedMap } from '../../lib/async/bounded-map.js';
import type { KeyEpochs, NamedEpochs } from '../app-authorizer.js';
import { NO_LEAK, readLeakNotice } from '../epochs/app-leak.js';
import { bindingPart, rollbackOf } from '../epochs/rollbacks.js';
import type { AppRecord } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import type { Peer } from './peer.js';

/** Milliseconds for which the answers are used again. A policy file shows every replica its epochs by itself. */
const REUSE_MS = { usual: 1_000, withFile: 60_000 };

interface Shown extends KeyEpochs, AppRecord {
  /** Unix seconds. */
  readonly signedAt: number;
}

export interface QuestionOptions {
  readonly keyring: () => Keyring;
  /** Unix seconds. */
  readonly clock: () => number;
}

/** A question also makes the peer look the application up in its policy, and record it. */
export class SingleQuestions {
  readonly #options: QuestionOptions;
  readonly #asked = new BoundedMap<{ at: number; done: Promise<void> }>({ capacity: 16_384, maxKeyLength: 2048 });

  constructor(options: QuestionOptions) {
    this.#options = options;
  }

  /** As `update`, unless it was asked a moment ago under the same epochs of the policy. */
  async beforeRelease(peer: Peer, appId: string, named: NamedEpochs, isFile: boolean): Promise<void> {
    const shown = peer.records.get(appId);
    const isRefused = shown !== undefined && rollbackOf(appId, bindingPart(shown, 'listed'), named) !== null;
    if (isFile && named.appEpoch === 0 && !isRefused) return;
    const [key, at] = [`${appId} ${named.appEpoch} ${named.leakedAppEpoch} ${peer.link.url}`, performance.now()];
    let asked = this.#asked.get(key);
    if (asked === undefined || at - asked.at >= (isFile && !isRefused ? REUSE_MS.withFile : REUSE_MS.usual))
      this.#asked.set(key, (asked = { at, done: this.update(peer, appId) }));
    await asked.done;
  }

  /** Brings one of the peer's `records` up to date. Never rejects. */
  async update(peer: Peer, appId: string): Promise<void> {
    try {
      // This answer can refuse a key, so no retired root may give it.
      const { currentEpoch } = this.#options.keyring();
      let shown = await this.ask(peer, appId, currentEpoch);
      // Anybody on the way can remove a notice, or replay a response of some minutes ago.
      if (isTakenBack(peer.records.get(appId), shown)) shown = await this.ask(peer, appId, currentEpoch, true);
      if (peer.state !== 'current' && (shown.appEpoch > 0 || peer.records.has(appId))) peer.records.set(appId, shown);
    } catch {
      peer.failures++;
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
