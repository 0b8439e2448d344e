/** What a URL of `core.audit.peers` led to. */
export interface PeerPlace {
  readonly url: string;
  /** Name of the log that it showed last. */
  readonly log: string;
  /** True once it has shown two logs in turn, as a load balancer does. There the end of a log proves nothing. */
  readonly isShared: boolean;
}

export interface Replacement {
  readonly log: string;
  /** The log that took its place at the same URL. */
  readonly by: string;
}

/** Which log each peer has, and which logs have given way to another: a removed log leaves no other trace. */
export class ReplacedLogs {
  readonly #places = new Map<string, PeerPlace>();
  readonly #successors = new Map<string, string>();

  get places(): readonly PeerPlace[] {
    return [...this.#places.values()];
  }

  get replacements(): readonly Replacement[] {
    return [...this.#successors].map(([log, by]) => ({ log, by }));
  }

  load(places: readonly PeerPlace[], replacements: readonly Replacement[]): void {
    for (const place of places) this.#places.set(place.url, place);
    for (const { log, by } of replacements) this.#successors.set(log, by);
  }

  at(url: string): PeerPlace | undefined {
    return this.#places.get(url);
  }

  isReplaced(log: string): boolean {
    return this.#successors.has(log);
  }

  isSuccessor(log: string): boolean {
    return [...this.#successors.values()].includes(log);
  }

  replace(log: string, by: string): void {
    this.#successors.set(log, by);
  }

  /** Notes that `url` shows a log with all its known records, which is therefore not gone. True when that is news. */
  shows(url: string, log: string, isShared: boolean): boolean {
    const before = this.#places.get(url);
    const place = { url, log, isShared: isShared || before?.isShared === true };
    this.#places.set(url, place);
    return this.#successors.delete(log) || before?.log !== log || before.isShared !== place.isShared;
  }
}
