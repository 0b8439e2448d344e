/** The steps of a request, in their order. */
export type Step = 'lookup' | 'connection' | 'handshake' | 'answer';

/** An earlier step is named too if it has used this part of the time. */
const NOTABLE_SHARE = 0.25;

/** How far a request has come, so that a timeout can say which step took the time. */
export class Progress {
  #step: Step = 'connection';
  #since = performance.now();
  #lookedUp = '';
  #usesProxy = false;
  #endedLookupsMs = 0;
  #slowest: { readonly step: Step; readonly ms: number } = { step: 'connection', ms: 0 };

  /** The step `connection` then lasts until the proxy has opened its tunnel. */
  useProxy(): void {
    this.#usesProxy = true;
  }

  beginLookup(host: string): void {
    this.#lookedUp = host;
    this.begin('lookup');
  }

  begin(step: Step): void {
    const now = performance.now();
    if (now - this.#since > this.#slowest.ms) this.#slowest = { step: this.#step, ms: now - this.#since };
    if (this.#mayBeLookingUp) this.#endedLookupsMs += now - this.#since;
    this.#step = step;
    this.#since = now;
  }

  /** Milliseconds that lookups have taken so far. The wait for a tunnel counts too, since the proxy makes a lookup. */
  get lookupMs(): number {
    return this.#endedLookupsMs + (this.#mayBeLookingUp ? performance.now() - this.#since : 0);
  }

  get #mayBeLookingUp(): boolean {
    return this.#step === 'lookup' || (this.#step === 'connection' && this.#usesProxy);
  }

  /** Says what has not happened yet. */
  missing(): string {
    switch (this.#step) {
      case 'lookup':
        return `the lookup of ${this.#lookedUp} did not end`;
      case 'connection':
        return this.#usesProxy ? 'no connection through the proxy' : 'no connection';
      case 'handshake':
        return 'no TLS handshake';
      case 'answer':
        return 'no answer';
    }
  }

  /** The message for a limit that has passed, and that covered all steps so far. */
  timedOut(limitMs: number): string {
    const message = `${this.missing()} within ${limitMs} ms`;
    const { step, ms } = this.#slowest;
    if (ms < limitMs * NOTABLE_SHARE) return message;
    const name = step === 'lookup' ? `lookup of ${this.#lookedUp}` : step;
    return `${message}, of which the ${name} took ${Math.round(ms)} ms`;
  }
}
