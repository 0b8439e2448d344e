import type { Log } from '../../lib/log/log.js';
import { type AppAuthorizer, appEpochsBy, type CurrentRoot, type NamedEpochs } from '../app-authorizer.js';
import { joinedLeaks, NO_LEAK } from '../epochs/app-leak.js';
import type { EpochGuard } from '../epochs/epoch-guard.js';
import {
  type AppRollback,
  bindingPart,
  describeRollback,
  isAhead,
  rollbackOf,
  rollbacksIn,
  stayProblems,
} from '../epochs/rollbacks.js';
import type { AppRecord, ServedEpochs } from '../epochs/served-epochs.js';
import type { Keyring } from '../keyring.js';
import { withTimeLimit } from '../../lib/async/time-limit.js';
import { messageChain } from '../../lib/errors/base.js';

/** A development policy admits any id. */
const MAX_APPS = 100_000;
/** Requests to the policy at a time. A report asks about as many applications. */
export const APPS_AT_ONCE = 16;
/** Milliseconds for which a report waits for those requests. */
const PATIENCE_MS = 5_000;
const TOLERATED_FAILURES = 3;

export interface AppFollowerServices {
  readonly served: ServedEpochs;
  readonly authorizer: AppAuthorizer;
  readonly guard: Pick<EpochGuard, 'record' | 'published'>;
  readonly keyring: () => Keyring;
  readonly stopped: AbortSignal;
  readonly log: Log;
}

/**
 * Follows the policy's app epochs between releases: records the raised ones, and lists those that went back. An
 * application may call one replica only, and would turn to another when the policy goes back. No method rejects.
 */
export class AppFollower {
  readonly #services: AppFollowerServices;
  /** The policy's last answer about each application, and whether it was behind the record at the time. */
  readonly #answers = new Map<string, NamedEpochs & { readonly wasRollback: boolean }>();
  /** The records in which a peer knows more, until this KMS's policy has named as much. */
  readonly #awaited = new Map<string, AppRecord>();
  /** The applications to ask about. The last one is next, so that news does not wait behind a backlog. */
  readonly #queue = new Set<string>();
  #asking: Promise<void> | null = null;
  /** The version of a policy file whose epochs are on record. */
  #recorded: ReadonlyMap<string, number> | undefined;
  #registry: CurrentRoot | undefined;
  /** The last errors of `pollLeaks` since its last success, the newest first. */
  #pollErrors: readonly string[] = [];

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

  /** A policy file is compared as a whole. Of other policies only the last answers are known. */
  rollbacks(): readonly AppRollback[] {
    const { served, authorizer } = this.#services;
    const [source, listed] = [authorizer.epochSource, this.#listed];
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
    const text = `the policy service does not list its leaks, so a peer may miss one: ${this.#pollErrors[0]}`;
    return this.#pollErrors.length > TOLERATED_FAILURES ? [text] : [];
  }

  noteRoots(registry: CurrentRoot | undefined): void {
    this.#registry = registry;
  }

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

  /** Right after a leak a service denies every version, and a denial brings no mark. */
  noteDenial(appId: string): void {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind === 'asked' && this.#answers.has(appId))
      guard.published(keyring(), authorizer, appId, 'denials').catch(() => undefined);
  }

  /** Records what the policy says now: of all applications of a file, else of `appIds`. */
  async follow(appIds: readonly string[] = []): Promise<void> {
    if (this.#services.authorizer.epochSource.kind === 'listed') await this.#recordFile().catch(() => undefined);
    else if (appIds.length > 0) {
      for (const appId of appIds) if (this.#queue.delete(appId) || this.#queue.size < MAX_APPS) this.#queue.add(appId);
      await (this.#asking ??= this.#askQueued());
    }
    await Promise.allSettled(appIds.map((appId) => this.#stopAwaiting(appId)));
  }

  /** Only this KMS's own policy raises an epoch or a mark. So no peer, and no thief of the root, can spoil those for good. */
  async followPeer(records: readonly (readonly [appId: string, record: AppRecord])[]): Promise<void> {
    const { served, authorizer } = this.#services;
    if (authorizer.epochSource.kind === 'monotonic') return;
    for (const [appId, record] of records) {
      const [{ appEpoch, leak }, own] = [bindingPart(record, authorizer.epochSource.kind), served.recordOf(appId)];
      const knowsMore =
        isAhead({ appEpoch, leak }, own) || leak?.versions.some((name) => !own.leak?.versions.includes(name));
      const before = this.#awaited.get(appId) ?? own;
      // The peer may have confirmed a rollback.
      if (!knowsMore && isAhead(before, own)) this.#awaited.delete(appId);
      else if (knowsMore && this.#awaited.size < MAX_APPS)
        this.#awaited.set(appId, {
          appEpoch,
          leak: leak && leak.appEpoch === before.leak?.appEpoch ? joinedLeaks(before.leak, leak) : leak,
        });
    }
    await this.follow(records.flatMap(([appId]) => (this.#awaited.has(appId) ? appId : [])));
  }

  /** Looks at a file, or asks a service about some awaited applications in turn. If it has caught up on one, all follow. */
  async poll(): Promise<void> {
    if (this.#asking !== null) return;
    const some = [...this.#awaited].slice(0, APPS_AT_ONCE);
    for (const [appId, record] of some) {
      this.#awaited.delete(appId);
      this.#awaited.set(appId, record);
    }
    await this.follow(some.map(([appId]) => appId));
    if (some.some(([appId]) => !this.#awaited.has(appId))) await this.follow([...this.#awaited.keys()]);
  }

  /** The peers need a service's marks too, and the application may never call this KMS. */
  async pollLeaks(): Promise<void> {
    const { authorizer, served } = this.#services;
    if (authorizer.epochSource.kind !== 'asked') return;
    const marks = await authorizer.epochSource.nextLeakMarks().then(Object.entries<number>, messageChain);
    this.#pollErrors = typeof marks === 'string' ? [marks, ...this.#pollErrors.slice(0, TOLERATED_FAILURES)] : [];
    if (typeof marks === 'string') return;
    await this.follow(marks.flatMap(([id, mark]) => (mark > (served.leaks.get(id)?.appEpoch ?? NO_LEAK) ? id : [])));
  }

  /** Also asks about the applications that went back, since they may not call again. */
  refresh(...more: readonly string[]): Promise<void> {
    const appIds = [...this.rollbacks().map(({ appId }) => appId), ...more];
    return withTimeLimit(this.follow(appIds), PATIENCE_MS, () => undefined);
  }

  /** As `refresh`, and asks a policy service about the applications whose record has changed last. */
  async review(): Promise<void> {
    const { authorizer, served } = this.#services;
    if (authorizer.epochSource.kind !== 'asked') return this.refresh();
    [this.#registry] = await Promise.all([
      authorizer.currentRoot().catch(() => this.#registry),
      this.refresh(...[...served.appEpochs.keys()].slice(-APPS_AT_ONCE)),
    ]);
  }

  get #listed(): ReadonlyMap<string, number> | undefined {
    const source = this.#services.authorizer.epochSource;
    return source.kind === 'listed' ? source.appEpochs() : undefined;
  }

  async #recordFile(): Promise<void> {
    const { authorizer, guard, keyring } = this.#services;
    if (authorizer.epochSource.kind !== 'listed' || this.#listed === this.#recorded) return;
    const registry = (this.#registry = await authorizer.currentRoot());
    // Under a file without these roots, no application gets a key of a later epoch.
    if (registry === undefined || keyring().hashAt(registry.rootEpoch) !== registry.rootEpochHash) return;
    const [listed, marks] = [this.#listed, authorizer.epochSource.leakMarks()];
    const raised = [...(listed ?? [])].filter(([, appEpoch]) => appEpoch > 0);
    await guard.record(
      keyring(),
      raised.map(([appId, appEpoch]) => [appId, { appEpoch, leakedAppEpoch: marks.get(appId) }]),
    );
    this.#recorded = listed;
  }

  async #askQueued(): Promise<void> {
    do {
      const batch = [...this.#queue].slice(-APPS_AT_ONCE);
      for (const appId of batch) this.#queue.delete(appId);
      await Promise.allSettled(batch.map((appId) => this.#ask(appId)));
    } while (this.#queue.size > 0 && !this.#services.stopped.aborted);
    this.#asking = null;
  }

  async #ask(appId: string): Promise<void> {
    const { authorizer, guard, keyring, stopped } = this.#services;
    const source = authorizer.epochSource;
    if (source.kind !== 'asked') return this.noteAnswer(appId, await appEpochsBy(authorizer, appId, 'admin'));
    const named = await source.lookUp(appId);
    stopped.throwIfAborted();
    // An application that the policy has dropped has not gone back, and stays on record.
    if (named === null) for (const known of [this.#answers, this.#awaited]) known.delete(appId);
    else await guard.record(keyring(), [[appId, named]]).finally(() => this.noteAnswer(appId, named));
  }

  /** Once the record has caught up with a peer's, its leak also bars the versions that the peer has served. */
  async #stopAwaiting(appId: string): Promise<void> {
    const { served, keyring, stopped } = this.#services;
    const [awaited, own] = [this.#awaited.get(appId), served.recordOf(appId)];
    if (awaited === undefined || isAhead(awaited, own) || stopped.aborted) return;
    await served.rememberApps(keyring(), [[appId, { ...own, leak: own.leak && joinedLeaks(own.leak, awaited.leak) }]]);
    if (this.#awaited.get(appId) === awaited) this.#awaited.delete(appId);
  }
}
