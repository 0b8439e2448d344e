// A KMS's *record* of an application is the highest app epoch and the leak that it has stored. A policy that names an
// earlier app epoch than a record, or lacks its leak, is a rollback.
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import { PolicyError } from '../../lib/errors/policy-error.ts';
import {
  type AppAuthorizer,
  appEpochsBy,
  type Authorization,
  type NamedEpochs,
} from '../authorization/app-authorizer.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { AppLeak, AppRecord } from '../keys/stored-epochs.ts';
import { type EarlierVersion, joinedLeaks, lastLeakedEpoch, versionName, type VersionSearch } from './app-leak.ts';
import { describeRefusal } from './rollback-advice.ts';
import { type AppRollback, bindingPart, rollbackOf } from './rollbacks.ts';
import type { AppEntry, ServedEpochs } from './served-epochs.ts';

/** Sealing keys add no entry to a record of this size. Anybody can ask for one, and each entry rewrites the file. */
const MAX_ASKED_APPS = 10_000;

/** Port: what the other replicas have on record (spec/replicas.md section 4). */
export interface PeerRecords {
  /** The latest app epoch and the combined leak that the peers have shown. */
  recordOf(appId: string): AppRecord;
  /**
   * Waits until `recordOf` is fit for a decision. That takes time only after the start, for a new epoch or leak, and for
   * peers that must be asked about each application. Never rejects.
   * @param named what the policy says for a release. Without it, only the start is waited for
   */
  settled(appId: string, named?: NamedEpochs): Promise<void>;
}

export interface GuardServices {
  readonly served: ServedEpochs;
  readonly authorizer: Pick<AppAuthorizer, 'epochSource'>;
  readonly peers: PeerRecords;
  readonly logs: VersionSearch;
  /** Is told the epochs in the policy's last answer for each release. */
  readonly onDecision: (appId: string, named: NamedEpochs) => void;
}

/** A rollback, and whose record shows it. */
interface Refusal {
  readonly rollback: AppRollback;
  readonly whose: 'own' | 'peer';
}

/** Refuses a decision of the policy that rolls an application's epochs back, and records the later ones. */
export class EpochGuard {
  readonly #services: GuardServices;
  /** The searches of the logs that are in progress, by application and last leaked epoch. */
  readonly #searches = new Map<string, Promise<readonly EarlierVersion[]>>();

  constructor(services: GuardServices) {
    this.#services = services;
  }

  /**
   * Asks the policy about an application, and returns its decision once the app epoch is on record.
   * @throws PolicyError EPOCH_NOT_HELD when the app epoch or the leak record went back, NOT_REGISTERED for a version from
   *   before a leak; ServiceError NOT_READY; what `ask` throws
   */
  async decision(
    keyring: Keyring,
    { appId, composeHash }: BootInfo,
    ask: () => Promise<Authorization>,
  ): Promise<Authorization> {
    const { served, onDecision } = this.#services;
    let decision = await ask();
    let refusal = await this.#checkAndRecord(keyring, appId, decision);
    // If the epoch has just been raised, another call may have recorded the new epoch while this older answer was under
    // way. That only looks like a rollback, so the policy is asked once more.
    if (refusal !== null) {
      decision = await ask();
      refusal = await this.#checkAndRecord(keyring, appId, decision);
    }
    onDecision(appId, epochsNamedIn(decision));
    if (refusal !== null) throw new PolicyError('EPOCH_NOT_HELD', describeRefusal(refusal.rollback, refusal.whose));
    if (served.leaks.get(appId)?.versions.includes(versionName(composeHash)) === true)
      throw new PolicyError(
        'NOT_REGISTERED',
        'compose hash not allowed: this version had keys that leaked, so deploy a new version',
      );
    return decision;
  }

  /**
   * Returns the app epoch whose sealing key this KMS gives out: the policy's epoch, or the recorded one if that is
   * later.
   * @param sender who wants to know, for the rate limits on questions to the policy
   */
  async published(keyring: Keyring, policy: AppAuthorizer, appId: string, sender: string): Promise<number> {
    const { served, peers } = this.#services;
    const named = await appEpochsBy(policy, appId, sender);
    // The epoch is recorded here too, because peers compare their epochs by asking for this key. A contract
    // ('monotonic') cannot go back, so its epoch need not be recorded here.
    if (policy.epochSource.kind !== 'monotonic' && served.appEpochs.size < MAX_ASKED_APPS)
      await this.record(keyring, [[appId, named]]).catch(() => undefined);
    await peers.settled(appId);
    return Math.max(named.appEpoch, served.recordOf(appId).appEpoch);
  }

  /**
   * Records the app epochs and leaks that the policy names. Resolves when they, or later ones, are on the disk.
   * @throws ServiceError NOT_READY
   */
  async record(keyring: Keyring, apps: readonly (readonly [appId: string, named: NamedEpochs])[]): Promise<void> {
    const records = apps.map(async ([appId, { appEpoch, leakedAppEpoch }]): Promise<AppEntry> => {
      const leak = leakedAppEpoch === undefined ? undefined : await this.#leakToRecord(appId, leakedAppEpoch);
      return [appId, { appEpoch, leak }];
    });
    await this.#services.served.rememberApps(keyring, await Promise.all(records));
  }

  /**
   * Checks a decision against this KMS's record and, after waiting for the peers, against their records. Returns the
   * rollback that it finds. If it returns null, the decision's epochs are on record.
   */
  async #checkAndRecord(keyring: Keyring, appId: string, decision: Authorization): Promise<Refusal | null> {
    const named = epochsNamedIn(decision);
    // The epochs are recorded first, because the peers learn of them from the record.
    await this.#recordUnlessRollback(keyring, appId, named);
    await this.#services.peers.settled(appId, named);
    // The peers may know more by now, so only this second result counts.
    return this.#recordUnlessRollback(keyring, appId, named);
  }

  /**
   * Records the epochs that the policy names, unless they are a rollback. Returns the rollback, or null if there is
   * none.
   */
  async #recordUnlessRollback(keyring: Keyring, appId: string, named: NamedEpochs): Promise<Refusal | null> {
    const refusal = this.#refusal(appId, named);
    if (refusal !== null) return refusal;
    await this.record(keyring, [[appId, named]]);
    // Recording a leak searches the audit logs, which may show that more epochs have leaked than the policy says.
    return this.#refusal(appId, named);
  }

  /**
   * Returns the rollback if the epochs that the policy names are behind this KMS's record, or else behind the peers'. A
   * peer's epochs are never copied into this KMS's own record. A refusal that they cause can therefore end when the
   * rollback is confirmed on that peer.
   */
  #refusal(appId: string, named: NamedEpochs): Refusal | null {
    const { served, peers, authorizer } = this.#services;
    const own = rollbackOf(appId, served.recordOf(appId), named);
    if (own !== null) return { rollback: own, whose: 'own' };
    const ofPeer = rollbackOf(appId, bindingPart(peers.recordOf(appId), authorizer.epochSource.kind), named);
    return ofPeer === null ? null : { rollback: ofPeer, whose: 'peer' };
  }

  /**
   * Builds the leak to record from the policy's last leaked epoch. For a new leak, the audit logs add the versions and
   * the later app epochs that this KMS served before it learned of the leak. The versions that peers have found are
   * added too, unless the peers' leak covers more epochs than the policy's.
   */
  async #leakToRecord(appId: string, leakedByPolicy: number): Promise<AppLeak> {
    const { served, peers } = this.#services;
    const isNew = leakedByPolicy > lastLeakedEpoch(served.leaks.get(appId));
    const found = isNew ? await this.#searchLogs(appId, leakedByPolicy) : [];
    const own = {
      appEpoch: found.reduce((last, { lastEpoch }) => Math.max(last, lastEpoch), leakedByPolicy),
      versions: found.map(({ name }) => name),
    };
    const ofPeers = peers.recordOf(appId).leak;
    return ofPeers !== undefined && ofPeers.appEpoch <= leakedByPolicy ? joinedLeaks(own, ofPeers) : own;
  }

  /**
   * Finds the versions that got keys before the leak up to app epoch `leaked` was recorded. Concurrent callers share
   * one search.
   */
  #searchLogs(appId: string, leaked: number): Promise<readonly EarlierVersion[]> {
    const key = `${appId}/${leaked}`;
    const running = this.#searches.get(key);
    if (running !== undefined) return running;
    const search = this.#services.logs.versionsBeforeMark(appId, leaked).finally(() => this.#searches.delete(key));
    this.#searches.set(key, search);
    return search;
  }
}

function epochsNamedIn({ epochs, leakedAppEpoch }: Authorization): NamedEpochs {
  return { appEpoch: epochs?.appEpoch ?? 0, leakedAppEpoch };
}
