import { PolicyError } from '../../lib/errors/policy-error.js';
import type { Log } from '../../lib/log/log.js';
import {
  type AppAuthorizer,
  appEpochsBy,
  type Authorization,
  type CurrentRoot,
  type EpochSource,
} from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';
import type { ServedEpochs } from './served-epochs.js';
import { type AppRollback, describeRollback, rollbackOf, rollbacksIn, stayProblems } from './rollbacks.js';
import { type AppLeak, type EarlierVersion, joinedLeaks, NO_LEAK, versionName } from './app-leak.js';
import type { EpochLogs } from '../rotation/next-activation.js';
import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { isDenial } from '../denial.js';

/** A development policy admits any id. */
const MAX_SEEN_APPS = 100_000;
/** Anybody can ask about any id, and each new entry rewrites the record. */
const MAX_ASKED_APPS = 10_000;
/** Applications that a report asks a policy service about, which is what one sender may ask in a second. */
export const REPORTED_APPS = 16;

/** Milliseconds for which the peers' testimony is used again. A policy file shows every replica its epochs by itself. */
const REUSE_MS = { short: 1_000, withFile: 60_000 };

/** The latest epoch and the widest leak that other replicas have for an application. */
export interface Testimony {
  readonly appEpoch: number;
  readonly leak?: AppLeak | undefined;
}

/** The other replicas. A question makes them look the application up, and so record it. Neither method rejects. */
export interface EpochWitnesses {
  mention(appId: string): Promise<void>;
  /** @param reuseMs with 0, the peers that were silent are asked too */
  testimony(appId: string, reuseMs: number): Promise<Testimony>;
}

/** Holds every decision of the policy against the epochs that were served, and records later ones. */
export class EpochGuard {
  readonly #served: ServedEpochs;
  readonly #policy: AppAuthorizer;
  readonly #log: Log;
  readonly #source: EpochSource;
  readonly #witnesses: EpochWitnesses | undefined;
  readonly #logs: Pick<EpochLogs, 'versionsBeforeMark'>;
  /** The searches of the logs that are in progress, by application and mark. */
  readonly #searches = new Map<string, Promise<readonly EarlierVersion[]>>();
  /** The epoch in the last decision about each application. */
  readonly #named = new Map<string, number>();
  /** The last leaked epoch in that decision, where it was below the record. */
  readonly #lostMarks = new Map<string, number>();
  /** The version of a policy file whose epochs are on record. */
  #recorded: ReadonlyMap<string, number> | undefined;
  #registry: CurrentRoot | undefined;

  constructor(
    served: ServedEpochs,
    policy: AppAuthorizer,
    log: Log,
    logs: Pick<EpochLogs, 'versionsBeforeMark'>,
    peers?: EpochWitnesses,
  ) {
    this.#source = policy.epochSource;
    this.#witnesses = this.#source.kind === 'monotonic' ? undefined : peers;
    this.#logs = logs;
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
  rollbacks(): readonly AppRollback[] {
    return rollbacksIn(this.#served, this.#listed ?? this.#named, this.#marks);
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
      const leaks = new Map<string, AppLeak>();
      for (const [appId, marked] of this.#marks) leaks.set(appId, await this.#widened(appId, marked));
      await this.#served.rememberApps(keyring, raised, leaks);
      this.#recorded = listed;
    } catch {
      // The next round tries again.
    }
  }

  /** Asks again about the applications that went back, since they may not call again. Never rejects. */
  async refresh(...more: readonly string[]): Promise<void> {
    if (this.#source.kind === 'listed') return;
    const ids = [...new Set([...more, ...this.rollbacks().map((rollback) => rollback.appId)])];
    for (let at = 0; at < ids.length; at += REPORTED_APPS)
      await Promise.all(ids.slice(at, at + REPORTED_APPS).map((appId) => this.#askAgain(appId, 'admin')));
  }

  /** As `refresh`, and asks a policy service about the applications whose record has changed last. */
  async review(): Promise<void> {
    if (this.#source.kind !== 'asked') return this.refresh();
    const newest = [...this.#served.appEpochs.keys()].slice(-REPORTED_APPS);
    const [registry] = await Promise.all([
      this.#policy.currentRoot().catch(() => this.#registry),
      this.refresh(),
      ...newest.map((appId) => this.#askAgain(appId, 'report')),
    ]);
    this.observe(registry);
  }

  /**
   * The decision about an application, once its epoch is on record.
   * @throws PolicyError EPOCH_NOT_HELD when that epoch or its mark went back, NOT_REGISTERED for a version from before a
   *   leak; ServiceError NOT_READY; what `ask` throws
   */
  async decision(
    keyring: Keyring,
    { appId, composeHash }: BootInfo,
    ask: () => Promise<Authorization>,
  ): Promise<Authorization> {
    const served = this.#served;
    const before = served.appEpochs.get(appId) ?? 0;
    let decision = await ask().catch((error: unknown) => {
      // Right after a leak a service denies every version, and a denial brings no mark.
      if (this.#source.kind === 'asked' && isDenial(error) && this.#named.has(appId))
        void this.published(keyring, appId, 'denials').catch(() => undefined);
      throw error;
    });
    const others = await this.#testimony(appId, decision);
    // While the epoch is raised, a later answer can overtake this one.
    if (this.#rollbackIn(appId, decision) !== null || peerRollbackOf(others, decision) !== null) decision = await ask();
    const [named, marked, refusal] = [appEpochOf(decision), decision.leakedAppEpoch, peerRollbackOf(others, decision)];
    let rollback = this.#rollbackIn(appId, decision);
    // The peers' refusal is not recorded, so it ends with the rollback there.
    if (rollback === null && refusal === null) {
      const leak = marked === undefined ? undefined : joinedLeaks(await this.#widened(appId, marked), others.leak);
      await served.rememberApp(keyring, appId, named, leak);
      if (marked !== served.leaks.get(appId)?.appEpoch) rollback = this.#rollbackIn(appId, decision);
    }
    this.#assertForwards(appId, decision, rollback);
    if (refusal !== null) throw new PolicyError('EPOCH_NOT_HELD', refusal);
    if (served.leaks.get(appId)?.versions.includes(versionName(composeHash)) === true)
      throw new PolicyError('NOT_REGISTERED', 'compose hash not allowed: this version had keys that leaked');
    if (named > before && this.#source.kind === 'asked') void this.#witnesses?.mention(appId);
    return decision;
  }

  /** The app epoch to seal to. It is never a retired one, whether the policy went back or its answer is a second old. */
  async published(keyring: Keyring, appId: string, sender: string, policy = this.#policy): Promise<number> {
    const served = this.#served;
    const [named, marked] = await appEpochsBy(policy, appId, sender);
    // Peers ask about the applications that they serve.
    if (this.#source.kind !== 'monotonic' && served.appEpochs.size < MAX_ASKED_APPS) {
      const leak = marked === undefined ? undefined : await this.#widened(appId, marked);
      await served.rememberApp(keyring, appId, named, leak).catch(() => undefined);
    }
    return Math.max(named, served.appEpochs.get(appId) ?? 0);
  }

  get #listed(): ReadonlyMap<string, number> | undefined {
    return this.#source.kind === 'listed' ? this.#source.appEpochs() : undefined;
  }

  /** The last leaked epochs by the policy. */
  get #marks(): ReadonlyMap<string, number> {
    if (this.#source.kind === 'listed' && this.#listed !== undefined) return this.#source.leakMarks();
    const recorded = [...this.#served.leaks].map(([appId, { appEpoch }]) => [appId, appEpoch] as const);
    return new Map([...recorded, ...this.#lostMarks]);
  }

  /** A mark that is new to this KMS also covers all that it has served before. */
  async #widened(appId: string, marked: number): Promise<AppLeak> {
    if (marked <= (this.#served.leaks.get(appId)?.appEpoch ?? NO_LEAK)) return { appEpoch: marked, versions: [] };
    const key = `${appId}/${marked}`;
    const search =
      this.#searches.get(key) ?? this.#logs.versionsBeforeMark(appId, marked).finally(() => this.#searches.delete(key));
    this.#searches.set(key, search);
    const found = await search;
    return {
      appEpoch: found.reduce((last, { lastEpoch }) => Math.max(last, lastEpoch), marked),
      versions: found.map(({ name }) => name),
    };
  }

  /** With a policy file only the peers' leaks count: its copies change one after another. */
  async #testimony(appId: string, decision: Authorization): Promise<Testimony> {
    const [peers, named] = [this.#witnesses, appEpochOf(decision)];
    if (peers === undefined || decision.epochs === undefined) return { appEpoch: 0 };
    if (this.#source.kind === 'asked') return peers.testimony(appId, REUSE_MS.short);
    if (named === 0) return { appEpoch: 0 };
    const ask = async (reuseMs: number): Promise<Testimony> => ({
      ...(await peers.testimony(appId, reuseMs)),
      appEpoch: 0,
    });
    const kept = await ask(named === this.#named.get(appId) ? REUSE_MS.withFile : 0);
    return peerRollbackOf(kept, decision) === null ? kept : ask(REUSE_MS.short);
  }

  /** An application that the policy has dropped has not gone back, and stays on record. */
  async #askAgain(appId: string, sender: string): Promise<void> {
    try {
      const [named, marked] = await appEpochsBy(this.#policy, appId, sender);
      this.#noteMark(appId, marked);
      if (named === 0 && this.#source.kind === 'asked' && (await this.#source.hasDropped(appId)))
        this.#named.delete(appId);
      else this.#named.set(appId, named);
    } catch {
      // Its last answer stands.
    }
  }

  #noteMark(appId: string, marked = NO_LEAK): void {
    if (marked < (this.#served.leaks.get(appId)?.appEpoch ?? NO_LEAK)) this.#lostMarks.set(appId, marked);
    else this.#lostMarks.delete(appId);
  }

  #rollbackIn(appId: string, decision: Authorization): AppRollback | null {
    return rollbackOf(this.#served, appId, appEpochOf(decision), decision.leakedAppEpoch);
  }

  /** @throws PolicyError EPOCH_NOT_HELD when the decision is behind the record */
  #assertForwards(appId: string, decision: Authorization, rollback: AppRollback | null): void {
    const [named, before] = [appEpochOf(decision), this.#named.get(appId)];
    if (before !== undefined || this.#named.size < MAX_SEEN_APPS) this.#named.set(appId, named);
    const lostBefore = this.#lostMarks.get(appId);
    this.#noteMark(appId, decision.leakedAppEpoch);
    if (rollback === null) return;
    if (named !== before || lostBefore !== this.#lostMarks.get(appId))
      this.#log.error({ appId }, describeRollback(rollback));
    throw new PolicyError(
      'EPOCH_NOT_HELD',
      rollback.unmarked === undefined
        ? `the policy went back from app epoch ${rollback.served} to ${named}: its owner must undo that, or the operator of the KMS confirm it`
        : `${lackOfMark(rollback.unmarked)}: its owner must add that mark`,
    );
  }
}

function peerRollbackOf({ appEpoch, leak }: Testimony, decision: Authorization): string | null {
  const named = appEpochOf(decision);
  if (leak !== undefined && (decision.leakedAppEpoch ?? NO_LEAK) < leak.appEpoch)
    return `${lackOfMark(leak.appEpoch)}, of which another replica knows: its owner must add that mark`;
  if (named >= appEpoch) return null;
  return `the policy went back from app epoch ${appEpoch}, which another replica has served, to ${named}: its owner must undo that, or the operator confirm it on that replica`;
}

function lackOfMark(appEpoch: number): string {
  return `the policy lacks the mark of a leak up to app epoch ${appEpoch}`;
}

function appEpochOf({ epochs }: Authorization): number {
  return epochs?.appEpoch ?? 0;
}
