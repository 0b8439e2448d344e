// A KMS's *record* of an application is the highest app epoch and the leak that it has stored. The kind of a policy is
// 'listed' for a file, 'asked' for a policy service, and 'monotonic' for a contract or a development policy, whose
// epochs cannot go back.
import type { Log } from '../../lib/log/log.ts';
import {
  type AppAuthorizer,
  appEpochsBy,
  type CurrentRoot,
  type NamedEpochs,
} from '../authorization/app-authorizer.ts';
import { joinedLeaks, lastLeakedEpoch } from '../epochs/app-leak.ts';
import type { EpochGuard } from '../epochs/epoch-guard.ts';
import { describeRollback, stayProblems } from '../epochs/rollback-advice.ts';
import { type AppRollback, bindingPart, isAhead, rollbackOf, rollbacksIn } from '../epochs/rollbacks.ts';
import type { AppEntry, ServedEpochs } from '../epochs/served-epochs.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';
import type { Keyring } from '../keys/keyring.ts';
import { withTimeLimit } from '../../lib/async/time-limit.ts';
import { messageChain } from '../../lib/errors/base.ts';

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
  /**
   * The peers' records that have a later app epoch, a later leak or more blocked versions than this KMS's own, by
   * application id. The policy is asked about each application until it names those epochs too.
   */
  readonly #peerRecordsAhead = new Map<string, AppRecord>();
  /** The applications to ask about. The last one is next, so that news does not wait behind a backlog. */
  readonly #queue = new Set<string>();
  #asking: Promise<void> | null = null;
  /** The app epochs of the last policy file that was recorded. An edit of the file gives another object. */
  #lastRecordedFile: ReadonlyMap<string, number> | undefined;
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
    return [...ids].filter((appId) => this.#appEpochsInFile?.has(appId) ?? true);
  }

  /**
   * True if the policy file lists the application. Without a usable file, it is true if the policy has answered about
   * the application and has not dropped it since.
   */
  isInPolicy(appId: string): boolean {
    return (this.#appEpochsInFile ?? this.#answers).has(appId);
  }

  /** The applications whose policy went back. A policy file is compared as a whole, and other policies by their last answers. */
  rollbacks(): readonly AppRollback[] {
    const { served, authorizer } = this.#services;
    const source = authorizer.epochSource;
    const listed = this.#appEpochsInFile;
    if (source.kind === 'listed' && listed !== undefined) return rollbacksIn(served, listed, source.leakMarks());
    return [...served.appEpochs.keys()].flatMap((appId) => {
      const named = this.#answers.get(appId);
      return named?.wasRollback ? (rollbackOf(appId, served.recordOf(appId), named) ?? []) : [];
    });
  }

  /** Returns a sentence if the policy lets an application stay on a root that this KMS has left. */
  stayProblems(): readonly string[] {
    return stayProblems(this.#registry, this.#services.served);
  }

  /** Returns a sentence if the policy service has failed too many times in a row to list its leaks. */
  pollProblems(): readonly string[] {
    if (this.#pollFailures <= TOLERATED_FAILURES) return [];
    return [
      `the policy service does not list its leaks, so this KMS and its peers may miss one. Correct this error of the service: ${this.#pollError}`,
    ];
  }

  /** Remembers what the policy has last said about the roots, for `stayProblems`. */
  noteRoots(registry: CurrentRoot | undefined): void {
    this.#registry = registry;
  }

  /**
   * Remembers the epochs that the policy has named for an application. If they are behind this KMS's record, it logs
   * the rollback, unless the previous answer was the same rollback.
   */
  noteAnswer(appId: string, named: NamedEpochs): void {
    const { served, log } = this.#services;
    const before = this.#answers.get(appId);
    const rollback = rollbackOf(appId, served.recordOf(appId), named);
    if (before !== undefined || this.#answers.size < MAX_APPS)
      this.#answers.set(appId, { ...named, wasRollback: rollback !== null });
    const isSameRollbackAsBefore =
      before?.wasRollback && before.appEpoch === named.appEpoch && before.leakedAppEpoch === named.leakedAppEpoch;
    if (rollback !== null && !isSameRollbackAsBefore) log.error({ appId }, describeRollback(rollback));
  }

  /**
   * After a policy service has denied a known application, this asks the service for the application's epochs in the
   * background, and records them. Right after a leak, the service denies every version, and a denial does not carry the
   * leak record.
   */
  noteDenial(appId: string): void {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind === 'asked' && this.#answers.has(appId))
      guard.published(keyring(), authorizer, appId, 'denials').catch(() => undefined);
  }

  /**
   * Records what the policy says now. A policy file is read as a whole, and other policies are asked about `appIds`.
   * Those of `appIds` in which this KMS has thereby caught up with its peers are no longer polled.
   */
  async follow(appIds: readonly string[] = []): Promise<void> {
    if (this.#services.authorizer.epochSource.kind === 'listed') {
      await this.#recordPolicyFile().catch(() => undefined);
    } else if (appIds.length > 0) {
      for (const appId of appIds) this.#enqueue(appId);
      this.#asking ??= this.#askQueued();
      await this.#asking;
    }
    await Promise.allSettled(appIds.map((appId) => this.#finishIfLevelWithPeer(appId)));
  }

  /**
   * Takes the records that a peer has shown, and asks this KMS's own policy about each application of which the peer
   * knows more. The peer's epochs are not copied: only this KMS's policy raises an epoch or records a leak. So neither
   * a peer nor a thief of the root can put a false epoch into the record.
   */
  async followPeer(records: readonly AppEntry[]): Promise<void> {
    const { kind } = this.#services.authorizer.epochSource;
    if (kind === 'monotonic') return;
    for (const [appId, record] of records) this.#notePeerRecord(appId, bindingPart(record, kind));
    await this.follow(records.map(([appId]) => appId).filter((appId) => this.#peerRecordsAhead.has(appId)));
  }

  /**
   * Asks the policy again about the next few applications of which a peer has shown more than this KMS has recorded. If
   * the policy now names the peer's epochs for one of them, or has dropped it, the policy has probably been updated,
   * and is asked about all the rest. A policy file is read again even if there is no such application. The poll is
   * skipped while earlier questions to the policy are under way.
   */
  async poll(): Promise<void> {
    if (this.#asking !== null) return;
    const batch = [...this.#peerRecordsAhead].slice(0, APPS_AT_ONCE);
    // The batch moves to the end of the map, so that the next poll takes other applications.
    for (const [appId, record] of batch) {
      this.#peerRecordsAhead.delete(appId);
      this.#peerRecordsAhead.set(appId, record);
    }
    await this.follow(batch.map(([appId]) => appId));
    const hasPolicyChanged = batch.some(([appId]) => !this.#peerRecordsAhead.has(appId));
    if (hasPolicyChanged) await this.follow([...this.#peerRecordsAhead.keys()]);
  }

  /**
   * Fetches the next page of a policy service's list of leaks, and records those that are new. The peers learn of leaks
   * from this KMS's record, so it must have them even if the application never calls.
   */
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

  /**
   * Asks the policy again about `more`, and about the applications whose policy went back. Those may never call again,
   * and the repair of their policy would then go unnoticed. Waits `PATIENCE_MS` at most.
   */
  refresh(...more: readonly string[]): Promise<void> {
    const appIds = [...this.rollbacks().map(({ appId }) => appId), ...more];
    return withTimeLimit(this.follow(appIds), PATIENCE_MS, () => undefined);
  }

  /**
   * Refreshes what a report says about rollbacks. A policy service cannot be read as a whole, so it is also asked about
   * the roots, and about the few applications whose records changed last.
   */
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
  get #appEpochsInFile(): ReadonlyMap<string, number> | undefined {
    const source = this.#services.authorizer.epochSource;
    return source.kind === 'listed' ? source.appEpochs() : undefined;
  }

  /**
   * Keeps a peer's record for polling if it has a later app epoch, a later leak or more blocked versions than this
   * KMS's own. If it has not, and the record kept earlier is still ahead of this KMS's, that one is dropped.
   */
  #notePeerRecord(appId: string, ofPeer: AppRecord): void {
    const own = this.#services.served.recordOf(appId);
    const shownBefore = this.#peerRecordsAhead.get(appId) ?? own;
    const { appEpoch, leak } = ofPeer;
    const peerKnowsMore = isAhead(ofPeer, own) || leak?.versions.some((name) => !own.leak?.versions.includes(name));
    if (!peerKnowsMore) {
      // A peer that was ahead and now shows less has had a rollback confirmed.
      if (isAhead(shownBefore, own)) this.#peerRecordsAhead.delete(appId);
    } else if (this.#peerRecordsAhead.size < MAX_APPS) {
      const leakShownBefore = shownBefore.leak;
      const isSameLeak =
        leak !== undefined && leakShownBefore !== undefined && leak.appEpoch === leakShownBefore.appEpoch;
      this.#peerRecordsAhead.set(appId, { appEpoch, leak: isSameLeak ? joinedLeaks(leakShownBefore, leak) : leak });
    }
  }

  /** Records the raised epochs and the leaks of a policy file, unless this version of the file is on record. */
  async #recordPolicyFile(): Promise<void> {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind !== 'listed' || this.#appEpochsInFile === this.#lastRecordedFile) return;
    const registry = await authorizer.currentRoot();
    this.#registry = registry;
    // A file that does not register this KMS's roots releases no key of a later epoch, so there is nothing to record.
    if (registry === undefined || keyring().hashAt(registry.rootEpoch) !== registry.rootEpochHash) return;
    const listed = this.#appEpochsInFile;
    const leaks = authorizer.epochSource.leakMarks();
    const raised = [...(listed ?? [])].filter(([, appEpoch]) => appEpoch > 0);
    await guard.record(
      keyring(),
      raised.map(([appId, appEpoch]) => [appId, { appEpoch, leakedAppEpoch: leaks.get(appId) }]),
    );
    this.#lastRecordedFile = listed;
  }

  /** Puts an application at the end of the queue, from where it is taken first. A full queue takes no new one. */
  #enqueue(appId: string): void {
    const wasQueued = this.#queue.delete(appId);
    if (wasQueued || this.#queue.size < MAX_APPS) this.#queue.add(appId);
  }

  /**
   * Asks the policy about the queued applications in batches, the newest first, until none is left or the KMS stops.
   */
  async #askQueued(): Promise<void> {
    do {
      const batch = [...this.#queue].slice(-APPS_AT_ONCE);
      for (const appId of batch) this.#queue.delete(appId);
      await Promise.allSettled(batch.map((appId) => this.#askPolicyAbout(appId)));
    } while (this.#queue.size > 0 && !this.#services.stopped.aborted);
    this.#asking = null;
  }

  /**
   * Asks the policy about one application, and remembers the answer. The answer of a policy service is also recorded on
   * the disk, because a service, unlike a contract, could go back later.
   */
  async #askPolicyAbout(appId: string): Promise<void> {
    const { authorizer, guard, keyring, stopped } = this.#services;
    const source = authorizer.epochSource;
    if (source.kind !== 'asked') return this.noteAnswer(appId, await appEpochsBy(authorizer, appId, 'admin'));
    const named = await source.lookUp(appId);
    stopped.throwIfAborted();
    if (named === null) {
      // An application that the policy has dropped has not gone back, and stays on record.
      this.#answers.delete(appId);
      this.#peerRecordsAhead.delete(appId);
      return;
    }
    await guard.record(keyring(), [[appId, named]]).finally(() => this.noteAnswer(appId, named));
  }

  /**
   * If this KMS's record of the application has reached the epochs that a peer has shown, this adds the peer's blocked
   * versions to the recorded leak, and ends the polling for that application.
   */
  async #finishIfLevelWithPeer(appId: string): Promise<void> {
    const { served, keyring, stopped } = this.#services;
    const ofPeer = this.#peerRecordsAhead.get(appId);
    const own = served.recordOf(appId);
    if (ofPeer === undefined || isAhead(ofPeer, own) || stopped.aborted) return;
    const leak = own.leak && joinedLeaks(own.leak, ofPeer.leak);
    await served.rememberApps(keyring(), [[appId, { ...own, leak }]]);
    // If a peer has shown another record during the write, the polling goes on for that one.
    if (this.#peerRecordsAhead.get(appId) === ofPeer) this.#peerRecordsAhead.delete(appId);
  }
}
