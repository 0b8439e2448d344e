// A `registry` is what the policy says of the roots: the current one, and the newest that it *registers*. With a
// contract, `confirmed` is the registry in the confirmed blocks, and `head` is that in the chain's newest block. Other
// policies have only `confirmed`. A root that is *set aside* is kept in the folder `replaced/`.
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { Log } from '../../lib/log/log.ts';
import type { AdmissionRules } from '../admission/admit.ts';
import type { CurrentRoot, KmsOperation, WantedEpochs } from '../authorization/app-authorizer.ts';
import { type Keyring, rootEpochHash } from '../keys/keyring.ts';
import { generateNextRoot } from '../roots/generate-keys.ts';
import { checkSourceToken, checkSourceUrl } from '../roots/join-request.ts';
import type { KeySource } from '../roots/key-source.ts';
import { type ReceiveKeysRequest, receiveRootKeys } from '../roots/receive-keys.ts';
import { type OwnEvidence, ownBootInfo, verifyOwnEvidence } from '../self/own-evidence.ts';
import type { Applications } from './application-report.ts';
import {
  asNote,
  type EpochReport,
  registeredConflict,
  type Registries,
  registryProblem,
  stateOf,
  unconfirmedProblem,
  withFindings,
} from '../epochs/epoch-report.ts';
import { rollBackApp, rollBackRoot, type RollbackRecord, type RollbackServices } from './confirm-rollback.ts';
import type { Findings } from './key-history.ts';
import type { LiveKeyring } from '../epochs/live-keyring.ts';
import { nextEpoch } from './next-epoch.ts';
import type { EpochComparison } from '../replicas/epoch-comparison.ts';
import { appEpochReport, applicationsOf, appRollbacks, reportOf, type ReportSources } from './rotation-report.ts';

export interface RotationServices extends ReportSources {
  readonly config: { readonly enforceSelfAuthorization: boolean; readonly persist: boolean };
  /** These have the policy without the checks of epochs, because a KMS that lacks the current root must still ask it. */
  readonly rules: AdmissionRules;
  readonly peers: ReportSources['peers'] & Pick<EpochComparison, 'unprepared' | 'nextEpochInUse'>;
  readonly exchange: RollbackServices['exchange'];
  /** Writes a rollback into the audit log. */
  readonly record: (rollback: RollbackRecord) => Promise<void>;
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly keySource: KeySource;
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly log: Log;
}

export type RootSource = Omit<ReceiveKeysRequest, 'expectedRoots'>;

/** What an administrator does in a rotation. Registering and activating a root are left to the owner of the policy. */
export class RootRotation {
  readonly #live: LiveKeyring;
  readonly #services: RotationServices;
  readonly #oneAtATime = oneAtATime();

  constructor(live: LiveKeyring, services: RotationServices) {
    this.#live = live;
    this.#services = services;
  }

  /**
   * Activates the policy's current root if that is due, and reports the state of each root. Never rejects, so that the
   * roots are listed also while the policy is unavailable.
   * @param ofFleet true if the whole fleet is being checked, so that a peer that could not follow the rotation is a
   *   problem. Otherwise such a peer is only a note, because it does not mean that a step on this KMS has failed
   */
  async report(ofFleet = false): Promise<EpochReport> {
    const { apps, next, peers } = this.#services;
    const { registries, problems } = await this.#tryToCatchUp();
    await Promise.all([apps.review(), next.prepare(true), peers.look()]);
    const report = await reportOf(this.#live.keyring, registries, problems, this.#services);
    const registry = registries.confirmed;
    if (!registry) return report;
    const unprepared = peers.unprepared(registry);
    return withFindings(report, ofFleet ? unprepared : unprepared.map(({ text }) => asNote(`${text}.`)));
  }

  /**
   * Answers Admin.ListApplications.
   * @param more ids of applications that have called other replicas
   * @throws PolicyError
   */
  async applications(more: readonly string[]): Promise<Applications> {
    const registry = await this.#services.rules.authorizer.currentRoot();
    return applicationsOf(this.#live.keyring, registry, more, this.#services);
  }

  /**
   * Returns the secp256k1 public keys of the roots after `epoch` that this KMS has served. For the current epoch, there
   * are such roots only after a rollback.
   */
  servedLater(epoch = this.#live.keyring.currentEpoch): Uint8Array[] {
    const { epochs } = this.#live.keyring;
    return epochs.slice(epoch + 1, this.#services.served.highestRootEpoch + 1).map(({ k256 }) => k256.publicKey);
  }

  /** Answers Admin.CheckAppEpoch, which reports what a new app epoch would break, and what the last one has missed. */
  checkAppEpoch(appId: string, alarms?: Parameters<typeof appEpochReport>[3]): Promise<Findings> {
    return appEpochReport(this.#live.keyring, appId, this.#services, alarms);
  }

  /** Describes where a policy file names earlier epochs than were served. Other policies are not asked. Never rejects. */
  async fileRollbacks(): Promise<readonly string[]> {
    const { rules, apps } = this.#services;
    if (rules.authorizer.epochSource.kind !== 'listed') return [];
    await apps.follow();
    const registry = await rules.authorizer.currentRoot().catch(() => null);
    const ofRoot = registry === null ? null : this.#describeRootRollback(registry);
    return [...(ofRoot === null ? [] : [ofRoot]), ...appRollbacks(apps)];
  }

  /**
   * Catches up with the policy, and returns the roots for a backup, with a warning for each that is not registered.
   * @throws ServiceError INVALID_ARGUMENT while this KMS lacks a registered root or contradicts the policy; PolicyError
   */
  async rootsToBackUp(): Promise<{ readonly keyring: Keyring; readonly problems: string[] }> {
    const { served } = this.#services;
    const registries = await this.#catchUp();
    const { confirmed, head } = registries;
    const { keyring } = this.#live;
    const problem = registryProblem(keyring, confirmed, served) ?? unconfirmedProblem(keyring, head);
    if (problem !== null) throw invalidArgument(`no backup is made, since ${problem}`);
    // An epoch that was raised a moment ago belongs into the backup too.
    await this.#services.apps.refresh();
    const problems = [...keyring.epochs.keys()]
      .filter((epoch) => epoch > 0 && stateOf(epoch, keyring, registries, served) === 'unregistered')
      .map(
        (epoch) =>
          `root epoch ${epoch} is not registered in the policy, and another root may take its place: back up again when one is registered`,
      );
    return { keyring, problems };
  }

  /**
   * Creates the root of the next epoch. If such a root is held already, nothing happens by default, so that a call
   * whose answer was lost can be repeated.
   * @param replace true to replace that held root with a new one
   * @param afterLeak true to make a root that records all earlier ones as leaked. It replaces a held next root too
   * @throws ServiceError INVALID_ARGUMENT; PolicyError, KeyStoreError, EvidenceSourceError
   */
  create(replace: boolean, afterLeak = false): Promise<void> {
    return this.#oneAtATime(async () => {
      const { evidence, random, clock } = this.#services;
      const { confirmed, head } = await this.#catchUp();
      const { keyring } = this.#live;
      const rollback = this.#describeRootRollback(confirmed);
      if (rollback !== null) throw invalidArgument(rollback);
      keyring.assertCurrent(confirmed);

      const hasPendingRoot = keyring.epochs.length > keyring.currentEpoch + 1;
      // After a leak, a pending root is replaced, because it has leaked too. That includes one from an earlier leak.
      if (hasPendingRoot && !replace && !afterLeak) return;
      // The replacement of a root that was made after a leak must say so too.
      const followsLeak = afterLeak || keyring.firstSafeEpoch() > keyring.currentEpoch;
      const epoch = await this.#epochForNewRoot(keyring, confirmed, head, afterLeak);
      await this.#live.add(epoch, await generateNextRoot(evidence, random, clock(), followsLeak));
    });
  }

  /** Sets the newest root aside, unless it is registered or was served. @throws as `create` */
  discard(): Promise<void> {
    return this.#oneAtATime(async () => {
      const { served, next } = this.#services;
      const registries = await this.#catchUp();
      const { keyring } = this.#live;
      const epoch = keyring.epochs.length - 1;
      if (epoch === keyring.currentEpoch) throw invalidArgument('no root is pending, so there is nothing to discard');
      if (['registered', 'pending'].includes(stateOf(epoch, keyring, registries, served)))
        throw invalidArgument(
          diagnosed(`root epoch ${epoch} is registered`, 'ROOT_STILL_REGISTERED', { root_epoch: epoch }),
        );
      await this.#live.discard(epoch);
      await next.release(epoch);
    });
  }

  /**
   * Confirms that the policy went back to `epoch`, and returns warnings.
   * @param appId the application whose app epoch went back; null if the root epoch did
   * @throws as `rollBackRoot`
   */
  rollBack(appId: string | null, epoch: number, adminAddress: string, isFalseAlarm = false): Promise<string[]> {
    return this.#oneAtATime(async () => {
      const services = { ...this.#services, live: this.#live, authorizer: this.#services.rules.authorizer };
      if (appId !== null) return rollBackApp(appId, epoch, adminAddress, { ...services, isFalseAlarm });
      await rollBackRoot(epoch, await this.#askPolicyForRoots('kms_serve'), adminAddress, services);
      return [];
    });
  }

  /** Brings back a registered root that this KMS lacks, if it was set aside here. @throws KeyStoreError */
  recover(registry: CurrentRoot | undefined): Promise<void> {
    return this.#oneAtATime(() => this.#recoverFromReplaced(registry));
  }

  /**
   * Fetches the registered roots from the replica `source`, stores those that this KMS lacks, and activates the current
   * one if that is due. It fails if a registered root is still missing then.
   * @throws as `receiveRootKeys`; KeyStoreError
   */
  async fetch(source: RootSource): Promise<void> {
    checkSourceUrl(source.sourceUrl);
    checkSourceToken(source.token ?? '');
    const { keySource, rules, random, clock } = this.#services;
    const live = this.#live;
    const request = { ...source, expectedRoots: [hex(live.keyring.at(0).k256.publicKey)] };
    const { keys, earlier, registry } = await receiveRootKeys(request, {
      source: keySource,
      rules,
      random,
      now: clock(),
    });
    const roots = [...earlier, keys];
    await this.#oneAtATime(async () => {
      for (const [epoch, root] of roots.entries()) {
        const isHeld = live.keyring.hashAt(epoch) === rootEpochHash(roots.slice(0, epoch + 1));
        if (!isHeld) await live.add(epoch, root);
      }
    });
    if (registry !== undefined) await live.activate(registry);
    const missing = live.keyring.missing(registry);
    if (missing !== null)
      throw invalidArgument(
        `${source.sourceUrl} does not hold root epoch ${missing.epoch} either, or its policy does not register that root yet: give every replica the newest policy, and fetch from one that has the root`,
      );
  }

  /** Describes the rollback if the policy names an earlier root epoch than was served. Otherwise null. */
  #describeRootRollback(registry: CurrentRoot | undefined): string | null {
    const { served } = this.#services;
    const wentBack = (registry?.rootEpoch ?? 0) < served.rootEpoch;
    return wentBack ? registryProblem(this.#live.keyring, registry, served) : null;
  }

  /**
   * Returns the epoch for a new root. It refuses if the policy or a peer already has a root for that epoch, or if the
   * root is to follow a leak and this KMS has already served a later epoch than the current one.
   * @throws ServiceError INVALID_ARGUMENT
   */
  async #epochForNewRoot(
    keyring: Keyring,
    confirmed: CurrentRoot | undefined,
    head: CurrentRoot | undefined,
    afterLeak: boolean,
  ): Promise<number> {
    const { config, served, peers } = this.#services;
    if (afterLeak && served.highestRootEpoch > keyring.currentEpoch)
      throw invalidArgument(
        diagnosed(
          `root epoch ${served.highestRootEpoch} was served before a rollback, so a new root cannot be made for that epoch`,
          'NEXT_ROOT_SERVED_AFTER_LEAK',
          { root_epoch: served.highestRootEpoch },
        ),
      );
    const epoch = nextEpoch(confirmed, config.persist, afterLeak);
    assertNotBeingRegistered(epoch, head);
    await peers.look();
    if (peers.nextEpochInUse !== null)
      throw invalidArgument(`root epoch ${epoch} is in use already: ${peers.nextEpochInUse}`);
    return epoch;
  }

  /**
   * Brings a registered root that this KMS lacks back from `replaced/`, unless another root has been served under its
   * epoch. Unlike `recover`, it does not wait for other steps of a rotation to end.
   */
  async #recoverFromReplaced(registry: CurrentRoot | undefined): Promise<void> {
    const missing = this.#live.keyring.missing(registry);
    if (missing === null || registry === undefined || registeredConflict(registry, this.#services.served) !== null)
      return;
    const root = await this.#live.findSetAside(missing.epoch, missing.hash);
    if (root === undefined) return;
    await this.#live.add(missing.epoch, root);
    this.#services.log.warn(
      { epoch: missing.epoch },
      `the registered root of epoch ${missing.epoch} was found in replaced/ among the discarded roots, and is restored`,
    );
  }

  /** Asks the policy, brings back a registered root that was set aside, and activates the current one if it is held. */
  async #catchUp(): Promise<Registries & { readonly confirmed: CurrentRoot | undefined }> {
    const [confirmed, head] = await Promise.all([this.#askPolicyForRoots('kms_serve'), this.#unconfirmedRegistry()]);
    await this.#recoverFromReplaced(newerOf(confirmed, head));
    if (confirmed !== undefined) await this.#live.activate(confirmed);
    return { confirmed, head };
  }

  /**
   * Asks the policy, brings back a registered root that was set aside, and activates the current one if it is held.
   * Each failure is returned as a problem instead of being thrown. If a later root is registered, it also checks that
   * the policy allows this KMS in that epoch.
   */
  async #tryToCatchUp(): Promise<{ readonly registries: Registries; readonly problems: string[] }> {
    const problems: string[] = [];
    const attempt = <T>(step: Promise<T>, failure: string): Promise<T | null> =>
      step.catch((error: unknown) => {
        problems.push(`${failure}: ${messageChain(error)}`);
        return null;
      });
    const confirmed = await attempt(
      this.#askPolicyForRoots('kms_serve'),
      'the policy does not allow this KMS, or gives no answer, or this KMS failed to verify its own evidence',
    );
    const headUnread = `${diagnosed("this KMS failed to read the newest block of the chain, so it cannot tell whether a root's registration is waiting for confirmation", 'CHAIN_HEAD_UNREAD')}. The error was`;
    const head = (await attempt(this.#unconfirmedRegistry(), headUnread)) ?? undefined;
    if (confirmed) {
      await attempt(
        this.recover(newerOf(confirmed, head)),
        'this KMS lacks a root that the policy registers, and failed to restore it from the discarded roots in replaced/ of its key directory',
      );
      await attempt(this.#live.activate(confirmed), `this KMS failed to activate root epoch ${confirmed.rootEpoch}`);
      const rootEpoch = confirmed.latestRootEpoch ?? 0;
      // A contract starts each epoch with empty allow lists, and activating such an epoch would stop every replica.
      if (rootEpoch > confirmed.rootEpoch)
        await attempt(
          this.#askPolicyForRoots('kms_export_keys', { rootEpoch }),
          `root epoch ${rootEpoch} is registered and not active yet, but the policy says that this KMS is not allowed in root epoch ${rootEpoch}, or that check failed. Do not activate that root until this check passes. The cause was`,
        );
    }
    return { registries: { confirmed, head }, problems };
  }

  /**
   * Returns the roots that a contract registers in the newest block, which may not be confirmed yet. Returns undefined
   * for other policies.
   */
  async #unconfirmedRegistry(): Promise<CurrentRoot | undefined> {
    const { epochSource } = this.#services.rules.authorizer;
    return epochSource.kind === 'monotonic' ? epochSource.unconfirmedRoot() : undefined;
  }

  /**
   * Asks the policy which roots it registers. If `enforceSelfAuthorization` is set, this KMS asks with its own
   * evidence, and the call fails unless the policy allows it the `operation`.
   */
  async #askPolicyForRoots(operation: KmsOperation, wanted?: WantedEpochs): Promise<CurrentRoot | undefined> {
    const { config, evidence, verifier, rules } = this.#services;
    const { authorizer, appraisal } = rules;
    if (!config.enforceSelfAuthorization) return authorizer.currentRoot();
    const info = await ownBootInfo(await verifyOwnEvidence(evidence, verifier), appraisal, authorizer);
    return (await authorizer.authorizeKms(info, operation, wanted)).epochs;
  }
}

/**
 * Chooses the registry by which a root is brought back from `replaced/`. The unconfirmed `head` is chosen only if it
 * registers a later epoch. If the two named different roots for one epoch, this KMS could otherwise swap those roots
 * back and forth.
 */
function newerOf(confirmed: CurrentRoot | undefined, head: CurrentRoot | undefined): CurrentRoot | undefined {
  return (head?.latestRootEpoch ?? -1) > (confirmed?.latestRootEpoch ?? -1) ? head : confirmed;
}

/** Refuses to make a root for an epoch that the chain's newest, unconfirmed block already registers. */
function assertNotBeingRegistered(epoch: number, head: CurrentRoot | undefined): void {
  if ((head?.latestRootEpoch ?? 0) >= epoch)
    throw invalidArgument(
      `root epoch ${epoch} is registered already, and the chain has not confirmed that yet: wait for the confirmation`,
    );
}
