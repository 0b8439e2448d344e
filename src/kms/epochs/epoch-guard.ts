import { PolicyError } from '../../lib/errors/policy-error.js';
import type { Log } from '../../lib/log/log.js';
import type { AppAuthorizer, Authorization, CurrentRoot, EpochSource } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';
import { NO_LEAK, type ServedEpochs } from './served-epochs.js';
import { type AppSetback, describeSetback, leakedEpochs, setbackOf, setbacksIn, stayProblems } from './setbacks.js';

/** A development policy admits any id. */
const MAX_SEEN_APPS = 100_000;
/** Anybody can ask about any id, and each new entry rewrites the record. */
const MAX_ASKED_APPS = 10_000;
/** Applications that a report asks a policy service about, which is what one sender may ask in a second. */
const REPORTED_APPS = 16;

/** The other replicas. Neither method rejects. */
export interface EpochWitnesses {
  /** Has them look up the epoch of an application, and so record it. */
  mention(appId: string): Promise<void>;
  /** The latest epoch that one of them has for it, by its last answer; 0 without any. */
  highest(appId: string): Promise<number>;
}

/** Holds every decision of the policy against the epochs that were served, and records later ones. */
export class EpochGuard {
  readonly #served: ServedEpochs;
  readonly #policy: AppAuthorizer;
  readonly #log: Log;
  readonly #source: EpochSource;
  readonly #witnesses: EpochWitnesses | undefined;
  /** The epoch in the last decision about each application. */
  readonly #named = new Map<string, number>();
  /** The last leaked epoch in that decision, where it was below the record. */
  readonly #lostMarks = new Map<string, number>();
  /** The version of a policy file whose epochs are on record. */
  #recorded: ReadonlyMap<string, number> | undefined;
  #registry: CurrentRoot | undefined;

  constructor(served: ServedEpochs, policy: AppAuthorizer, log: Log, peers: EpochWitnesses | undefined) {
    this.#source = policy.epochSource;
    // A service lists nothing, so only the replica that an application calls sees its epoch.
    this.#witnesses = this.#source.kind === 'asked' ? peers : undefined;
    this.#served = served;
    this.#policy = policy;
    this.#log = log;
  }

  /** Those that were allowed since the start, and those on record, unless a policy file has dropped them. */
  get appIds(): ReadonlySet<string> {
    const listed = this.#listed;
    return new Set([...this.#named.keys(), ...this.#served.appEpochs.keys()].filter((id) => listed?.has(id) ?? true));
  }

  /** A policy file is compared as a whole. Of other policies only the last decisions are known. */
  setbacks(): readonly AppSetback[] {
    return setbacksIn(this.#served, this.#listed ?? this.#named, this.#leaks);
  }

  /** Takes what an answer of the policy says of the roots. */
  observe(registry: CurrentRoot | undefined): void {
    this.#registry = registry;
  }

  stayProblems(): readonly string[] {
    return stayProblems(this.#registry, this.#served);
  }

  /**
   * Records all epochs that a policy file names. An application may call one replica only, and would turn to another
   * that knows nothing of its epoch when the file goes back. Never rejects: `ServedEpochs.problem` tells of a failure.
   */
  async recordListed(keyring: Keyring): Promise<void> {
    if (this.#listed === this.#recorded) return;
    try {
      const registry = await this.#policy.currentRoot();
      this.observe(registry);
      // Under a file without these roots, no application gets a key of a later epoch.
      if (registry === undefined || keyring.hashAt(registry.rootEpoch) !== registry.rootEpochHash) return;
      const listed = this.#listed;
      const raised = [...(listed ?? [])].filter(([, epoch]) => epoch > 0);
      await this.#served.rememberApps(keyring, raised, this.#leaks);
      this.#recorded = listed;
    } catch {
      // The next round tries again.
    }
  }

  /** Asks again about the applications that went back, since they may not call again. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#source.kind === 'listed') return;
    for (const { appId } of this.setbacks()) await this.#askAgain(appId, 'admin');
  }

  /** As `refresh`, and asks a policy service about the first applications on record too. */
  async review(): Promise<void> {
    await this.refresh();
    if (this.#source.kind !== 'asked') return;
    this.observe(await this.#policy.currentRoot().catch(() => this.#registry));
    for (const appId of [...this.#served.appEpochs.keys()].slice(0, REPORTED_APPS))
      await this.#askAgain(appId, 'report');
  }

  /**
   * The decision about an application, once its epoch is on record.
   * @throws PolicyError EPOCH_NOT_HELD when that epoch went back; ServiceError NOT_READY; what `ask` throws
   */
  async decision(keyring: Keyring, appId: string, ask: () => Promise<Authorization>): Promise<Authorization> {
    const decision = await this.#forwards(appId, ask);
    const isLater = appEpochOf(decision) > (this.#served.appEpochs.get(appId) ?? 0);
    await this.#served.rememberApp(keyring, appId, appEpochOf(decision), decision.leakedAppEpoch);
    if (isLater) void this.#witnesses?.mention(appId);
    return decision;
  }

  /** The app epoch to seal to. It is never a retired one, whether the policy went back or its answer is a second old. */
  async published(keyring: Keyring, appId: string, sender: string, policy = this.#policy): Promise<number> {
    const served = this.#served;
    const [named, leaked] = await Promise.all([policy.appEpoch(appId, sender), this.#askLeak(appId, sender)]);
    // Peers ask about the applications that they serve.
    if (this.#source.kind !== 'monotonic' && served.appEpochs.size < MAX_ASKED_APPS)
      await served.rememberApp(keyring, appId, named, leaked).catch(() => undefined);
    return Math.max(named, served.appEpochs.get(appId) ?? 0);
  }

  get #listed(): ReadonlyMap<string, number> | undefined {
    return this.#source.kind === 'listed' ? this.#source.appEpochs() : undefined;
  }

  get #leaks(): ReadonlyMap<string, number> {
    if (this.#source.kind === 'listed' && this.#listed !== undefined) return leakedEpochs(this.#source.leakMarks());
    return new Map([...this.#served.leakedAppEpochs, ...this.#lostMarks]);
  }

  async #askLeak(appId: string, sender: string): Promise<number | undefined> {
    return this.#source.kind === 'asked' ? this.#source.leakedAppEpoch(appId, sender) : undefined;
  }

  /** An application that the policy has dropped has not gone back, and stays on record. */
  async #askAgain(appId: string, sender: string): Promise<void> {
    try {
      const [named, leaked] = await Promise.all([this.#policy.appEpoch(appId, sender), this.#askLeak(appId, sender)]);
      if (setbackOf(this.#served, appId, named, leaked) === null) this.#lostMarks.delete(appId);
      if (named === 0 && this.#source.kind === 'asked' && (await this.#source.hasDropped(appId)))
        this.#named.delete(appId);
      else this.#named.set(appId, named);
    } catch {
      // Its last answer stands.
    }
  }

  /** @throws PolicyError EPOCH_NOT_HELD when the application's epoch went back; what `decide` throws */
  async #forwards(appId: string, decide: () => Promise<Authorization>): Promise<Authorization> {
    const setbackIn = (answer: Authorization): AppSetback | null =>
      setbackOf(this.#served, appId, appEpochOf(answer), answer.leakedAppEpoch);
    let decision = await decide();
    const elsewhere = (decision.epochs && (await this.#witnesses?.highest(appId))) ?? 0;
    // While the epoch is raised, a later answer can overtake this one.
    if (setbackIn(decision) !== null || appEpochOf(decision) < elsewhere) decision = await decide();
    const [named, before, setback] = [appEpochOf(decision), this.#named.get(appId), setbackIn(decision)];
    if (before !== undefined || this.#named.size < MAX_SEEN_APPS) this.#named.set(appId, named);
    const wasMarkLost = this.#lostMarks.delete(appId);
    if (setback === null && named >= elsewhere) return decision;
    // This is not recorded, so it ends with the rollback on that replica.
    if (setback === null)
      throw new PolicyError(
        'EPOCH_NOT_HELD',
        `the policy went back from app epoch ${elsewhere}, which another replica has served, to ${named}: its owner must undo that, or the operator confirm it on that replica`,
      );
    const { served, isMarkLost } = setback;
    if (isMarkLost) this.#lostMarks.set(appId, decision.leakedAppEpoch ?? NO_LEAK);
    if (named !== before || isMarkLost !== wasMarkLost) this.#log.error({ appId }, describeSetback(setback));
    const what = named < served ? `went back from app epoch ${served} to ${named}` : 'has lost the mark of a leak';
    throw new PolicyError(
      'EPOCH_NOT_HELD',
      `the policy ${what}: its owner must undo that, or the operator of the KMS confirm it`,
    );
  }
}

function appEpochOf({ epochs }: Authorization): number {
  return epochs?.appEpoch ?? 0;
}
