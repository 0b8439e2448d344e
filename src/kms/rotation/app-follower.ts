import type { Log } from '../../lib/log/log.js';
import { type AppAuthorizer, appEpochsBy, type CurrentRoot, type NamedEpochs } from '../app-authorizer.js';
import { joinedLeaks, lastLeakedEpoch } from '../epochs/app-leak.js';
import type { EpochGuard } from '../epochs/epoch-guard.js';
import { describeRollback, stayProblems } from '../epochs/rollback-advice.js';
import { type AppRollback, bindingPart, isAhead, rollbackOf, rollbacksIn } from '../epochs/rollbacks.js';
import type { AppEntry, AppRecord, ServedEpochs } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import { withTimeLimit } from '../../lib/async/time-limit.js';
import { messageChain } from '../../lib/errors/base.js';

/** Bounds each list of applications, because a development policy admits any id. */
const MAX_APPS = 100_000;
/** This many requests to the policy are under way at a time. A report asks about as many applications. */
export const APPS_AT_ONCE = 16;
/** Milliseconds for which a report waits for those requests. */
const PATIENCE_MS = 5_000;
/** A policy service may fail to list its leaks this many times in a row before that is reported. */
const TOLERATED_FAILURES = 3;

export interface AppFollowerServices {
  readonly served: ServedEpochs;
  readonly authorizer: AppAuthorizer;
  readonly guard: Pick<EpochGuard, 'record' | 'published'>;
  readonly keyring: () => Keyring;
  readonly stopped: AbortSignal;
  readonly log: Log;
}

/** What the policy last said about one application. */
interface PolicyAnswer extends NamedEpochs {
  /** True if it was behind the record when it came. An answer that is merely old is no rollback. */
  readonly wasRollback: boolean;
}

/**
 * Follows the policy's app epochs between releases: records the raised ones, and lists those that went back. A
 * replica must also know the epochs of applications that never call it, because those could turn to it after the policy
 * has gone back. No method rejects.
 */
export class AppFollower {
  readonly #services: AppFollowerServices;
  readonly #answers = new Map<string, PolicyAnswer>();
  /** The records in which a peer knows more than this KMS. The policy is asked about them until it says as much. */
  readonly #awaited = new Map<string, AppRecord>();
  /** The applications to ask about. The last one is next, so that news does not wait behind a backlog. */
  readonly #queue = new Set<string>();
  #asking: Promise<void> | null = null;
  /** The app epochs of the last policy file that was recorded. An edit of the file gives another object. */
  #recorded: ReadonlyMap<string, number> | undefined;
  #registry: CurrentRoot | undefined;
  /** How often `pollLeaks` has failed since its last success, and its last error. */
  #pollFailures = 0;
  #pollError = '';

  constructor(services: AppFollowerServices) {
    this.#services = services;
  }

  /** The applications that have called or are on record, unless a policy file has dropped them. */
  get appIds(): readonly string[] {
    const ids = new Set([...this.#answers.keys(), ...this.#services.served.appEpochs.keys()]);
    return [...ids].filter((appId) => this.#listed?.has(appId) ?? true);
  }

  /** False for an application that the policy has dropped, or was never asked about. */
  isInPolicy(appId: string): boolean {
    return (this.#listed ?? this.#answers).has(appId);
  }

  /** The applications whose policy went back. A policy file is compared as a whole, and other policies by their last answers. */
  rollbacks(): readonly AppRollback[] {
    const { served, authorizer } = this.#services;
    const source = authorizer.epochSource;
    const listed = this.#listed;
    if (source.kind === 'listed' && listed !== undefined) return rollbacksIn(served, listed, source.leakMarks());
    return [...served.appEpochs.keys()].flatMap((appId) => {
      const named = this.#answers.get(appId);
      return named?.wasRollback ? (rollbackOf(appId, served.recordOf(appId), named) ?? []) : [];
    });
  }

  stayProblems(): readonly string[] {
    return stayProblems(this.#registry, this.#services.served);
  }

  pollProblems(): readonly string[] {
    if (this.#pollFailures <= TOLERATED_FAILURES) return [];
    return [
      `the policy service does not list its leaks, so this KMS and its peers may miss one. Correct this error of the service: ${this.#pollError}`,
    ];
  }

  noteRoots(registry: CurrentRoot | undefined): void {
    this.#registry = registry;
  }

  /** Remembers what the policy has said about an application, and logs a rollback once. */
  noteAnswer(appId: string, named: NamedEpochs): void {
    const { served, log } = this.#services;
    const before = this.#answers.get(appId);
    const rollback = rollbackOf(appId, served.recordOf(appId), named);
    if (before !== undefined || this.#answers.size < MAX_APPS)
      this.#answers.set(appId, { ...named, wasRollback: rollback !== null });
    const isLogged =
      before?.wasRollback && before.appEpoch === named.appEpoch && before.leakedAppEpoch === named.leakedAppEpoch;
    if (rollback !== null && !isLogged) log.error({ appId }, describeRollback(rollback));
  }

  /**
   * Looks up a known application that a policy service has denied. Right after a leak, the service denies every version,
   * and a denial does not carry the leak record.
   */
  noteDenial(appId: string): void {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind === 'asked' && this.#answers.has(appId))
      guard.published(keyring(), authorizer, appId, 'denials').catch(() => undefined);
  }

  /** Records what the policy says now. A policy file is read as a whole, and other policies are asked about `appIds`. */
  async follow(appIds: readonly string[] = []): Promise<void> {
    if (this.#services.authorizer.epochSource.kind === 'listed') {
      await this.#recordFile().catch(() => undefined);
    } else if (appIds.length > 0) {
      for (const appId of appIds) this.#askNext(appId);
      this.#asking ??= this.#askQueued();
      await this.#asking;
    }
    await Promise.allSettled(appIds.map((appId) => this.#stopAwaiting(appId)));
  }

  /**
   * Asks the policy about the applications of which a peer knows more. Only this KMS's own policy raises an epoch or
   * records a leak, so neither a peer nor a thief of the root can spoil the record for good.
   */
  async followPeer(records: readonly AppEntry[]): Promise<void> {
    const { kind } = this.#services.authorizer.epochSource;
    if (kind === 'monotonic') return;
    for (const [appId, record] of records) this.#updateAwaited(appId, bindingPart(record, kind));
    await this.follow(records.map(([appId]) => appId).filter((appId) => this.#awaited.has(appId)));
  }

  /**
   * Reads a policy file again, or asks a policy service about the next few awaited applications. If the policy has caught
   * up on one of them, it was probably updated, and is asked about all the others.
   */
  async poll(): Promise<void> {
    if (this.#asking !== null) return;
    const batch = [...this.#awaited].slice(0, APPS_AT_ONCE);
    // They move to the end, so that the next poll takes others.
    for (const [appId, record] of batch) {
      this.#awaited.delete(appId);
      this.#awaited.set(appId, record);
    }
    await this.follow(batch.map(([appId]) => appId));
    const hasCaughtUp = batch.some(([appId]) => !this.#awaited.has(appId));
    if (hasCaughtUp) await this.follow([...this.#awaited.keys()]);
  }

  /** Records the new leaks on the next page of a policy service's list. The peers need them even if no application calls. */
  async pollLeaks(): Promise<void> {
    const { authorizer, served } = this.#services;
    if (authorizer.epochSource.kind !== 'asked') return;
    let leaks: Record<string, number>;
    try {
      leaks = await authorizer.epochSource.nextLeakMarks();
    } catch (error) {
      this.#pollFailures++;
      this.#pollError = messageChain(error);
      return;
    }
    this.#pollFailures = 0;
    const newLeaks = Object.entries(leaks).filter(([appId, last]) => last > lastLeakedEpoch(served.leaks.get(appId)));
    await this.follow(newLeaks.map(([appId]) => appId));
  }

  /** Follows `more` and the applications that went back, since those may not call again. Waits `PATIENCE_MS` at most. */
  refresh(...more: readonly string[]): Promise<void> {
    const appIds = [...this.rollbacks().map(({ appId }) => appId), ...more];
    return withTimeLimit(this.follow(appIds), PATIENCE_MS, () => undefined);
  }

  /** Prepares a report. A policy service is also asked about the roots, and the applications whose record changed last. */
  async review(): Promise<void> {
    const { authorizer, served } = this.#services;
    if (authorizer.epochSource.kind !== 'asked') return this.refresh();
    const changedLast = [...served.appEpochs.keys()].slice(-APPS_AT_ONCE);
    const [registry] = await Promise.all([
      authorizer.currentRoot().catch(() => this.#registry),
      this.refresh(...changedLast),
    ]);
    this.#registry = registry;
  }

  /** The app epochs of a policy file. undefined for another kind of policy, and while the file is unusable. */
  get #listed(): ReadonlyMap<string, number> | undefined {
    const source = this.#services.authorizer.epochSource;
    return source.kind === 'listed' ? source.appEpochs() : undefined;
  }

  /** Begins or ends the wait for the policy to say what a peer has shown. */
  #updateAwaited(appId: string, ofPeer: AppRecord): void {
    const own = this.#services.served.recordOf(appId);
    const before = this.#awaited.get(appId) ?? own;
    const { appEpoch, leak } = ofPeer;
    const knowsMore = isAhead(ofPeer, own) || leak?.versions.some((name) => !own.leak?.versions.includes(name));
    if (!knowsMore) {
      // If the peer was ahead before, it has confirmed a rollback since.
      if (isAhead(before, own)) this.#awaited.delete(appId);
    } else if (this.#awaited.size < MAX_APPS) {
      const known = before.leak;
      const isSameLeak = leak !== undefined && known !== undefined && leak.appEpoch === known.appEpoch;
      this.#awaited.set(appId, { appEpoch, leak: isSameLeak ? joinedLeaks(known, leak) : leak });
    }
  }

  /** Records the raised epochs and the leaks of a policy file, unless this version of the file is on record. */
  async #recordFile(): Promise<void> {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind !== 'listed' || this.#listed === this.#recorded) return;
    const registry = await authorizer.currentRoot();
    this.#registry = registry;
    // A file that does not register this KMS's roots releases no key of a later epoch, so there is nothing to record.
    if (registry === undefined || keyring().hashAt(registry.rootEpoch) !== registry.rootEpochHash) return;
    const listed = this.#listed;
    const leaks = authorizer.epochSource.leakMarks();
    const raised = [...(listed ?? [])].filter(([, appEpoch]) => appEpoch > 0);
    await guard.record(
      keyring(),
      raised.map(([appId, appEpoch]) => [appId, { appEpoch, leakedAppEpoch: leaks.get(appId) }]),
    );
    this.#recorded = listed;
  }

  /** Puts an application at the end of the queue, from where it is taken first. A full queue takes no new one. */
  #askNext(appId: string): void {
    const wasQueued = this.#queue.delete(appId);
    if (wasQueued || this.#queue.size < MAX_APPS) this.#queue.add(appId);
  }

  async #askQueued(): Promise<void> {
    do {
      const batch = [...this.#queue].slice(-APPS_AT_ONCE);
      for (const appId of batch) this.#queue.delete(appId);
      await Promise.allSettled(batch.map((appId) => this.#ask(appId)));
    } while (this.#queue.size > 0 && !this.#services.stopped.aborted);
    this.#asking = null;
  }

  /** Asks the policy about one application. The answer of a policy service is recorded too, since it could go back. */
  async #ask(appId: string): Promise<void> {
    const { authorizer, guard, keyring, stopped } = this.#services;
    const source = authorizer.epochSource;
    if (source.kind !== 'asked') return this.noteAnswer(appId, await appEpochsBy(authorizer, appId, 'admin'));
    const named = await source.lookUp(appId);
    stopped.throwIfAborted();
    if (named === null) {
      // An application that the policy has dropped has not gone back, and stays on record.
      this.#answers.delete(appId);
      this.#awaited.delete(appId);
      return;
    }
    await guard.record(keyring(), [[appId, named]]).finally(() => this.noteAnswer(appId, named));
  }

  /** Ends the wait once this KMS's record has caught up with the peer's, and then blocks the peer's versions too. */
  async #stopAwaiting(appId: string): Promise<void> {
    const { served, keyring, stopped } = this.#services;
    const awaited = this.#awaited.get(appId);
    const own = served.recordOf(appId);
    if (awaited === undefined || isAhead(awaited, own) || stopped.aborted) return;
    const leak = own.leak && joinedLeaks(own.leak, awaited.leak);
    await served.rememberApps(keyring(), [[appId, { ...own, leak }]]);
    // A peer may have shown more during the write.
    if (this.#awaited.get(appId) === awaited) this.#awaited.delete(appId);
  }
}
