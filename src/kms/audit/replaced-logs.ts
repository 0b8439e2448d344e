/** What a URL of `core.audit.peers` led to. */
export interface PeerAddress {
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
  readonly #addresses = new Map<string, PeerAddress>();
  readonly #successors = new Map<string, string>();

  get addresses(): readonly PeerAddress[] {
    return [...this.#addresses.values()];
  }

  get replacements(): readonly Replacement[] {
    return [...this.#successors].map(([log, by]) => ({ log, by }));
  }

  load(addresses: readonly PeerAddress[], replacements: readonly Replacement[]): void {
    for (const address of addresses) this.#addresses.set(address.url, address);
    for (const { log, by } of replacements) this.#successors.set(log, by);
  }

  at(url: string): PeerAddress | undefined {
    return this.#addresses.get(url);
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

  forget(log: string): void {
    this.#successors.delete(log);
  }

  /** Notes that `url` shows a log with all its known records, which is therefore not gone. True when that is news. */
  shows(url: string, log: string, isShared: boolean): boolean {
    const before = this.#addresses.get(url);
    const address = { url, log, isShared: isShared || before?.isShared === true };
    this.#addresses.set(url, address);
    return this.#successors.delete(log) || before?.log !== log || before.isShared !== address.isShared;
  }
}
