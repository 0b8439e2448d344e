import { messageChain } from '../../lib/errors/base.ts';
import { type Ending, type EndingKind, unknownEnding } from '../../lib/x509/ending.ts';

/** Seconds between two looks, and between two while an end is unknown. */
const LOOK = { seconds: 60, unknownSeconds: 5 };
const LOOK_MS = 20_000;

export interface WatchedServer {
  /** For the time in which it has never been read. */
  readonly kind: EndingKind;
  readonly of: string;
  read(signal: AbortSignal): Promise<readonly Ending[]>;
}

/**
 * Reads a server's certificates by a handshake of its own, which nobody waits for. The connections that carry requests
 * would not do: they resume sessions, go to no standby, and keep no chain that was refused.
 */
export class ServerWatch {
  readonly #server: WatchedServer;
  readonly #clock: () => number;
  readonly #closing = new AbortController();
  #endings: readonly Ending[] = [];
  #lookedAt = -Infinity;
  #isLooking = false;

  /** @param clock unix seconds */
  constructor(server: WatchedServer, clock: () => number) {
    this.#server = server;
    this.#clock = clock;
  }

  /** What the server has shown last; empty until the first look has ended. */
  get endings(): readonly Ending[] {
    return this.#endings;
  }

  lookIfDue(): void {
    const pause = this.#isKnown ? LOOK.seconds : LOOK.unknownSeconds;
    if (Math.abs(this.#clock() - this.#lookedAt) >= pause) this.look();
  }

  look(): void {
    if (this.#isLooking || this.#closing.signal.aborted) return;
    [this.#isLooking, this.#lookedAt] = [true, this.#clock()];
    void this.#read().finally(() => (this.#isLooking = false));
  }

  close(): void {
    this.#closing.abort();
  }

  get #isKnown(): boolean {
    return this.#endings.length > 0 && this.#endings.every(({ end }) => end !== null);
  }

  async #read(): Promise<void> {
    const { kind, of, read } = this.#server;
    try {
      this.#endings = await read(AbortSignal.any([this.#closing.signal, AbortSignal.timeout(LOOK_MS)]));
    } catch (error) {
      // A server that is away comes back with the certificate that it had.
      if (!this.#isKnown) this.#endings = [unknownEnding(kind, of, messageChain(error))];
    }
  }
}
