import type { PeerDoubts } from '../release/env-encrypt-key.js';

/** An answer is used again for this many milliseconds after it has arrived. */
const REUSE_MS = 1_000;

/** The questions to peers that are under way, or were answered a moment ago. */
export class RecentQuestions {
  readonly #byKey = new Map<string, { readonly sender: string; readonly answer: Promise<PeerDoubts> }>();

  get size(): number {
    return this.#byKey.size;
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  /** Counts the recent questions that were asked on behalf of the caller with this address. */
  countFrom(sender: string): number {
    return [...this.#byKey.values()].filter((question) => question.sender === sender).length;
  }

  /**
   * Returns the answer to the recent question with this key. If there is none, it asks the peers, and keeps their
   * answer for `REUSE_MS`.
   * @param sender the address of the caller on whose behalf the peers are asked, for `countFrom`
   * @param askEachPeer returns one answer for each peer. Their doubts are merged
   */
  answer(key: string, askEachPeer: () => readonly Promise<PeerDoubts | void>[], sender = ''): Promise<PeerDoubts> {
    const recent = this.#byKey.get(key);
    if (recent !== undefined) return recent.answer;
    const answer = Promise.all(askEachPeer()).then((doubts): PeerDoubts => Object.assign({}, ...doubts));
    this.#byKey.set(key, { sender, answer });
    return answer.finally(() => setTimeout(() => this.#byKey.delete(key), REUSE_MS).unref());
  }
}
