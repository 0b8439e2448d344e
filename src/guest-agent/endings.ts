import type { AppKeys } from '../client/app-keys.ts';
import type { Log } from '../lib/log/log.ts';
import type { Metric } from '../lib/metrics/metric.ts';
import { certificateEnd } from '../lib/x509/certificate-end.ts';
import { type Ending, type EndingKind, endingMetrics, mostUrgent, stateOf } from '../lib/x509/ending.ts';

const DAY = 86_400;
const TICK_MS = 5_000;

/** What an agent may need to verify a KMS. It goes on without a current revocation list of AMD. */
export const WATCHED_COLLATERAL: ReadonlySet<EndingKind> = new Set([
  'intel-collateral',
  'google-list',
  'google-ca',
  'amd-certificate',
]);

const COLLATERAL = [
  'collateral for verifying a KMS',
  "renew collateral_file, or let this agent reach the vendor's service",
] as const;
const WORDS: Partial<Record<EndingKind, readonly [name: string, remedy: string]>> = {
  'app-ca': ["the CA of this application's certificates", 'boot the machine again'],
  svid: ['the SVID', 'see in this log why no KMS renews it'],
};

export interface AgentEndingsOptions {
  readonly keys: Pick<AppKeys, 'keyProvider' | 'caCert'>;
  readonly sources: { endings(): readonly Ending[]; refreshLists(): Promise<void> };
  /** `now` is the time of the KMS, by which the agent renews the SVID. */
  readonly identity: { svidEnding(): Ending | null; now(): number };
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

/** The ends of all that the keys and certificates of an application depend on in its agent. Nothing here waits. */
export class AgentEndings {
  readonly #options: AgentEndingsOptions;
  /** null with a KMS, which signs in its place. An agent with a CA of its own verifies no KMS. */
  readonly #ownCa: Ending | null;
  #reminded = new Set<string>();
  #timer: NodeJS.Timeout | undefined;

  /** @throws VerificationError CERTIFICATE_MALFORMED for a CA that could sign nothing either */
  constructor(options: AgentEndingsOptions) {
    const { keyProvider, caCert } = (this.#options = options).keys;
    this.#ownCa =
      keyProvider.kind === 'kms' ? null : { kind: 'app-ca', of: '', end: certificateEnd(caCert), lifetime: Infinity };
  }

  /** Keeps the revocation lists fresh, and logs each concern once a day, until `close`. */
  start(): void {
    const look = (): void => {
      if (this.#ownCa === null) void this.#options.sources.refreshLists();
      this.concerns();
    };
    this.#timer = setInterval(look, TICK_MS).unref();
    look();
  }

  /** Anybody may read these codes, so the dates and addresses go only to the log. */
  concerns(): readonly string[] {
    const { identity, clock, log } = this.#options;
    const today = new Set<string>();
    const concerns = mostUrgent(this.#all(), clock()).flatMap((ending) => {
      const state = stateOf(ending, ending.kind === 'svid' ? identity.now() : clock());
      if (state === 'ok' || ending.end === null) return [];
      const concern = `${ending.kind}-${state}`;
      const reminder = `${concern} ${ending.end} ${Math.floor(clock() / DAY)}`;
      today.add(reminder);
      if (!this.#reminded.has(reminder)) {
        const [name, remedy] = WORDS[ending.kind] ?? COLLATERAL;
        const fields = { concern, end: new Date(ending.end * 1000).toISOString(), address: ending.detail };
        log.warn(fields, `${name} ${state === 'ended' ? 'has ended' : 'ends soon'}: ${remedy}`);
      }
      return [concern];
    });
    this.#reminded = today;
    return concerns;
  }

  metrics(): readonly Metric[] {
    return endingMetrics(this.#all(), this.#options.clock());
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #all(): readonly Ending[] {
    if (this.#ownCa !== null) return [this.#ownCa];
    const svid = this.#options.identity.svidEnding();
    return [...this.#options.sources.endings(), ...(svid === null ? [] : [svid])];
  }
}
