import type { BootInfo } from '../../attestation/evidence/boot-info.js';
import { PolicyError } from '../../lib/errors/policy-error.js';
import { type AppAuthorizer, appEpochsBy, type Authorization, type NamedEpochs } from '../app-authorizer.js';
import type { Keyring } from '../keyring.js';
import { type AppLeak, type EarlierVersion, joinedLeaks, NO_LEAK, versionName } from './app-leak.js';
import { type AppRollback, bindingPart, rollbackOf } from './rollbacks.js';
import type { AppRecord, ServedEpochs } from './served-epochs.js';

/** Anybody can ask about any id, and each new entry rewrites the record. */
const MAX_ASKED_APPS = 10_000;

/** Port: what the other replicas have on record (spec/replicas.md section 4). */
export interface PeerRecords {
  /** The latest epoch and the widest leak that any peer has shown. */
  recordOf(appId: string): AppRecord;
  /** Resolves at once, except after the start, for a new epoch, and beside an older peer or another unlisted policy. Never rejects. */
  settled(appId: string, named?: NamedEpochs): Promise<void>;
}

export interface GuardServices {
  readonly served: ServedEpochs;
  readonly authorizer: Pick<AppAuthorizer, 'epochSource'>;
  readonly peers: PeerRecords;
  readonly logs: { versionsBeforeMark(appId: string, marked: number): Promise<readonly EarlierVersion[]> };
  /** Told the policy's last word in each decision. */
  readonly onDecision: (appId: string, named: NamedEpochs) => void;
}

/** Refuses a decision of the policy that rolls an application's epochs back, and records the later ones. */
export class EpochGuard {
  readonly #services: GuardServices;
  /** The searches of the logs that are in progress, by application and mark. */
  readonly #searches = new Map<string, Promise<readonly EarlierVersion[]>>();

  constructor(services: GuardServices) {
    this.#services = services;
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
    const { served, onDecision } = this.#services;
    let decision = await ask();
    let refusal = await this.#check(keyring, appId, decision);
    // While the epoch is raised, a later answer can overtake this one.
    if (refusal !== null) {
      decision = await ask();
      refusal = await this.#check(keyring, appId, decision);
    }
    onDecision(appId, namedIn(decision));
    if (refusal !== null) throw new PolicyError('EPOCH_NOT_HELD', refusal);
    if (served.leaks.get(appId)?.versions.includes(versionName(composeHash)) === true)
      throw new PolicyError('NOT_REGISTERED', 'compose hash not allowed: this version had keys that leaked');
    return decision;
  }

  /** The app epoch to seal to. It is never below the record, whether the policy went back or its answer is a second old. */
  async published(keyring: Keyring, policy: AppAuthorizer, appId: string, sender: string): Promise<number> {
    const { served, peers } = this.#services;
    const named = await appEpochsBy(policy, appId, sender);
    // A peer before 0.5 tells of a new epoch by asking for it.
    if (policy.epochSource.kind !== 'monotonic' && served.appEpochs.size < MAX_ASKED_APPS)
      await this.record(keyring, [[appId, named]]).catch(() => undefined);
    await peers.settled(appId);
    return Math.max(named.appEpoch, served.recordOf(appId).appEpoch);
  }

  /** Resolves when these epochs of the policy, or later ones, are on the disk. @throws ServiceError NOT_READY */
  async record(keyring: Keyring, apps: readonly (readonly [appId: string, named: NamedEpochs])[]): Promise<void> {
    const records = apps.map(async ([appId, { appEpoch, leakedAppEpoch: marked }]) => {
      const leak = marked === undefined ? undefined : await this.#leakUnder(appId, marked);
      return [appId, { appEpoch, leak }] as const;
    });
    await this.#services.served.rememberApps(keyring, await Promise.all(records));
  }

  /** Why the decision is a rollback; null when it is none, and is on record. */
  async #check(keyring: Keyring, appId: string, decision: Authorization): Promise<string | null> {
    const named = namedIn(decision);
    const recordUnlessRollback = async (): Promise<string | null> => {
      const refusal = this.#refusal(appId, named);
      if (refusal !== null) return refusal;
      await this.record(keyring, [[appId, named]]);
      // The logs may have shown that the leak goes further than its mark.
      return this.#refusal(appId, named);
    };
    // Peers learn of a new epoch from the record, and may then know more of a leak.
    await recordUnlessRollback();
    await this.#services.peers.settled(appId, named);
    return recordUnlessRollback();
  }

  /** A peer's epochs never become this KMS's own, so a refusal for them ends when that peer confirms the rollback. */
  #refusal(appId: string, named: NamedEpochs): string | null {
    const { served, peers, authorizer } = this.#services;
    const own = rollbackOf(appId, served.recordOf(appId), named);
    if (own !== null) return refusalOf(own, false);
    const ofPeer = rollbackOf(appId, bindingPart(peers.recordOf(appId), authorizer.epochSource.kind), named);
    return ofPeer && refusalOf(ofPeer, true);
  }

  /** A mark covers the versions that peers have found under it, and all that this KMS served before it saw the mark. */
  async #leakUnder(appId: string, marked: number): Promise<AppLeak> {
    const { served, peers } = this.#services;
    const isNew = marked > (served.leaks.get(appId)?.appEpoch ?? NO_LEAK);
    const found = isNew ? await this.#versionsBefore(appId, marked) : [];
    const own = {
      appEpoch: found.reduce((last, { lastEpoch }) => Math.max(last, lastEpoch), marked),
      versions: found.map(({ name }) => name),
    };
    const { leak: ofPeers } = peers.recordOf(appId);
    return ofPeers !== undefined && ofPeers.appEpoch <= marked ? joinedLeaks(own, ofPeers) : own;
  }

  #versionsBefore(appId: string, marked: number): Promise<readonly EarlierVersion[]> {
    const key = `${appId}/${marked}`;
    const search =
      this.#searches.get(key) ??
      this.#services.logs.versionsBeforeMark(appId, marked).finally(() => this.#searches.delete(key));
    this.#searches.set(key, search);
    return search;
  }
}

function namedIn({ epochs, leakedAppEpoch }: Authorization): NamedEpochs {
  return { appEpoch: epochs?.appEpoch ?? 0, leakedAppEpoch };
}

function refusalOf({ served, named, unmarked }: AppRollback, isOfPeer: boolean): string {
  if (unmarked !== undefined)
    return `the policy lacks the mark of a leak up to app epoch ${unmarked}${isOfPeer ? ', of which another replica knows' : ''}: its owner must add that mark`;
  return isOfPeer
    ? `the policy went back from app epoch ${served}, which another replica has served, to ${named}: its owner must undo that, or the operator confirm it on that replica`
    : `the policy went back from app epoch ${served} to ${named}: its owner must undo that, or the operator of the KMS confirm it`;
}
