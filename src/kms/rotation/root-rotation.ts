import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.js';
import { oneAtATime } from '../../lib/async/one-at-a-time.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
import type { Log } from '../../lib/log/log.js';
import type { AdmissionRules } from '../admit.js';
import type { CurrentRoot, KmsOperation, WantedEpochs } from '../app-authorizer.js';
import { type Keyring, rootEpochHash } from '../keyring.js';
import { generateNextRoot } from '../roots/generate-keys.js';
import { checkSourceToken, checkSourceUrl } from '../roots/join-request.js';
import type { KeySource } from '../roots/key-source.js';
import { type ReceiveKeysRequest, receiveRootKeys } from '../roots/receive-keys.js';
import { type OwnEvidence, ownBootInfo, verifyOwnEvidence } from '../own-evidence.js';
import type { Applications } from '../reports/application-report.js';
import {
  asNote,
  type EpochReport,
  registeredConflict,
  type Registries,
  registryProblem,
  stateOf,
  unconfirmedProblem,
  withFindings,
} from '../reports/epoch-report.js';
import { rollBackApp, rollBackRoot, type RollbackRecord, type RollbackServices } from './confirm-rollback.js';
import type { Findings } from '../reports/key-history.js';
import type { LiveKeyring } from '../epochs/live-keyring.js';
import { nextEpoch } from './next-epoch.js';
import type { EpochComparison } from '../replicas/epoch-comparison.js';
import {
  appEpochReport,
  applicationsOf,
  appRollbacks,
  reportOf,
  type ReportSources,
} from '../reports/rotation-report.js';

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
  readonly #alone = oneAtATime();

  constructor(live: LiveKeyring, services: RotationServices) {
    this.#live = live;
    this.#services = services;
  }

  /**
   * Catches up with the policy, and reports the state of each root. Never rejects, so that the roots are listed also while
   * the policy is unavailable.
   * @param ofFleet true to count unprepared peers as problems. Otherwise they are notes, since a step here has succeeded
   */
  async report(ofFleet = false): Promise<EpochReport> {
    const { apps, next, peers } = this.#services;
    const { registries, problems } = await this.#tryToCatchUp();
    await Promise.all([apps.review(), next.prepare(true), peers.look()]);
    const report = await reportOf(this.#live.keyring, registries, problems, this.#services);
    const registry = registries.confirmed;
    if (!registry) return report;
    const unprepared = peers.unprepared(registry);
    return withFindings(report, [
      ...unprepared.problems.map((one) => (ofFleet ? one : asNote(`${one.text}.`))),
      ...unprepared.notes.map(asNote),
    ]);
  }

  /** Admin.ListApplications. @param more as for `gatherApplications`. @throws PolicyError */
  async applications(more: readonly string[]): Promise<Applications> {
    const registry = await this.#services.rules.authorizer.currentRoot();
    return applicationsOf(this.#live.keyring, registry, more, this.#services);
  }

  /** The secp256k1 public keys of the roots after `epoch` that were served. Only a rollback leaves any after the current one. */
  servedLater(epoch = this.#live.keyring.currentEpoch): Uint8Array[] {
    const { epochs } = this.#live.keyring;
    return epochs.slice(epoch + 1, this.#services.served.highestRootEpoch + 1).map(({ k256 }) => k256.publicKey);
  }

  checkAppEpoch(appId: string, alarms?: Parameters<typeof appEpochReport>[3]): Promise<Findings> {
    return appEpochReport(this.#live.keyring, appId, this.#services, alarms);
  }

  /** Describes where a policy file names earlier epochs than were served. Other policies are not asked. Never rejects. */
  async fileRollbacks(): Promise<readonly string[]> {
    const { rules, apps } = this.#services;
    if (rules.authorizer.epochSource.kind !== 'listed') return [];
    await apps.follow();
    const registry = await rules.authorizer.currentRoot().catch(() => null);
    const ofRoot = registry === null ? null : this.#rootRollback(registry);
    return [...(ofRoot === null ? [] : [ofRoot]), ...appRollbacks(apps)];
  }

  /**
   * The held roots, and a sentence for each that is not registered.
   * @throws ServiceError INVALID_ARGUMENT while a registered one is missing; PolicyError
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
          `root epoch ${epoch} is not registered, and another root may take its place: back up again when one is registered`,
      );
    return { keyring, problems };
  }

  /**
   * Creates the next root, unless one is pending: a call whose answer was lost can be repeated.
   * @throws ServiceError INVALID_ARGUMENT; PolicyError, KeyStoreError, EvidenceSourceError
   */
  create(replace: boolean, afterLeak = false): Promise<void> {
    return this.#alone(async () => {
      const { evidence, random, clock } = this.#services;
      const { confirmed, head } = await this.#catchUp();
      const { keyring } = this.#live;
      const rollback = this.#rootRollback(confirmed);
      if (rollback !== null) throw invalidArgument(rollback);
      keyring.assertCurrent(confirmed);

      const hasPendingRoot = keyring.epochs.length > keyring.currentEpoch + 1;
      // After a leak, a pending root is replaced, because it has leaked too. That includes one from an earlier leak.
      if (hasPendingRoot && !replace && !afterLeak) return;
      // The replacement of a root that was made after a leak must say so too.
      const followsLeak = afterLeak || keyring.firstSafeEpoch() > keyring.currentEpoch;
      const epoch = await this.#freeEpoch(keyring, confirmed, head, afterLeak);
      await this.#live.add(epoch, await generateNextRoot(evidence, random, clock(), followsLeak));
    });
  }

  /** Sets the newest root aside, unless it is registered or was served. @throws as `create` */
  discard(): Promise<void> {
    return this.#alone(async () => {
      const { served, next } = this.#services;
      const registries = await this.#catchUp();
      const { keyring } = this.#live;
      const epoch = keyring.epochs.length - 1;
      if (epoch === keyring.currentEpoch) throw invalidArgument('no root is pending, so there is nothing to discard');
      if (['registered', 'pending'].includes(stateOf(epoch, keyring, registries, served)))
        throw invalidArgument(`root epoch ${epoch} is registered: withdraw it from the policy first`);
      await this.#live.discard(epoch);
      await next.release(epoch);
    });
  }

  /** Confirms a rollback, and returns warnings. @param appId null for the root epoch. @throws as `rollBackRoot` */
  rollBack(appId: string | null, epoch: number, peer: string, isFalseAlarm = false): Promise<string[]> {
    return this.#alone(async () => {
      const services = { ...this.#services, live: this.#live, authorizer: this.#services.rules.authorizer };
      if (appId !== null) return rollBackApp(appId, epoch, peer, { ...services, isFalseAlarm });
      await rollBackRoot(epoch, await this.#ask('kms_serve'), peer, services);
      return [];
    });
  }

  /** Brings back a registered root that this KMS lacks, if it was set aside here. @throws KeyStoreError */
  recover(registry: CurrentRoot | undefined): Promise<void> {
    return this.#alone(() => this.#recover(registry));
  }

  /** Stores the registered roots that `source` has and this KMS lacks. @throws as `receiveRootKeys`; KeyStoreError */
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
    await this.#alone(async () => {
      for (const [epoch, root] of roots.entries()) {
        const isHeld = live.keyring.hashAt(epoch) === rootEpochHash(roots.slice(0, epoch + 1));
        if (!isHeld) await live.add(epoch, root);
      }
    });
    if (registry !== undefined) await live.activate(registry);
    const missing = live.keyring.missing(registry);
    if (missing !== null)
      throw invalidArgument(
        `${source.sourceUrl} does not hold root epoch ${missing.epoch} either: fetch from a replica that has it`,
      );
  }

  /** Describes the rollback if the policy names an earlier root epoch than was served. Otherwise null. */
  #rootRollback(registry: CurrentRoot | undefined): string | null {
    const { served } = this.#services;
    const wentBack = (registry?.rootEpoch ?? 0) < served.rootEpoch;
    return wentBack ? registryProblem(this.#live.keyring, registry, served) : null;
  }

  /** The epoch for a new root. Neither the policy nor a peer may have a root for it. @throws ServiceError INVALID_ARGUMENT */
  async #freeEpoch(
    keyring: Keyring,
    confirmed: CurrentRoot | undefined,
    head: CurrentRoot | undefined,
    afterLeak: boolean,
  ): Promise<number> {
    const { config, served, peers } = this.#services;
    if (afterLeak && served.highestRootEpoch > keyring.currentEpoch)
      throw invalidArgument(
        `root epoch ${served.highestRootEpoch} has been served, so no other root can have that number: let the applications stay, activate that root again, and then repeat this step`,
      );
    const epoch = nextEpoch(confirmed, config.persist, afterLeak);
    assertUnlisted(epoch, head);
    await peers.look();
    if (peers.nextEpochInUse !== null)
      throw invalidArgument(`root epoch ${epoch} is in use already: ${peers.nextEpochInUse}`);
    return epoch;
  }

  async #recover(registry: CurrentRoot | undefined): Promise<void> {
    const missing = this.#live.keyring.missing(registry);
    if (missing === null || registry === undefined || registeredConflict(registry, this.#services.served) !== null)
      return;
    const root = await this.#live.findSetAside(missing.epoch, missing.hash);
    if (root === undefined) return;
    await this.#live.add(missing.epoch, root);
    this.#services.log.warn(
      { epoch: missing.epoch },
      `the registered root of epoch ${missing.epoch} was found in replaced/`,
    );
  }

  /** Asks the policy, brings back a registered root that was set aside, and activates the current one if it is held. */
  async #catchUp(): Promise<Registries & { readonly confirmed: CurrentRoot | undefined }> {
    const [confirmed, head] = await Promise.all([this.#ask('kms_serve'), this.#head()]);
    await this.#recover(newerOf(confirmed, head));
    if (confirmed !== undefined) await this.#live.activate(confirmed);
    return { confirmed, head };
  }

  /** Does what `#catchUp` does, but returns each failure as a problem. It also checks that the next epoch allows this KMS. */
  async #tryToCatchUp(): Promise<{ readonly registries: Registries; readonly problems: string[] }> {
    const problems: string[] = [];
    const attempt = <T>(step: Promise<T>, failure: string): Promise<T | null> =>
      step.catch((error: unknown) => {
        problems.push(`${failure}: ${messageChain(error)}`);
        return null;
      });
    const confirmed = await attempt(this.#ask('kms_serve'), 'the policy does not allow this KMS, or gives no answer');
    const head = (await attempt(this.#head(), 'the newest block of the chain cannot be read')) ?? undefined;
    if (confirmed) {
      await attempt(this.recover(newerOf(confirmed, head)), 'a root that was set aside cannot be brought back');
      await attempt(this.#live.activate(confirmed), `root epoch ${confirmed.rootEpoch} cannot be activated`);
      const rootEpoch = confirmed.latestRootEpoch ?? 0;
      // A contract starts each epoch with empty allow lists, and activating such an epoch would stop every replica.
      if (rootEpoch > confirmed.rootEpoch)
        await attempt(
          this.#ask('kms_export_keys', { rootEpoch }),
          `this KMS is not allowed in root epoch ${rootEpoch}`,
        );
    }
    return { registries: { confirmed, head }, problems };
  }

  /** The roots by the newest block of a chain, which may not be confirmed yet. undefined for other policies. */
  async #head(): Promise<CurrentRoot | undefined> {
    const { epochSource } = this.#services.rules.authorizer;
    return epochSource.kind === 'monotonic' ? epochSource.unconfirmedRoot() : undefined;
  }

  /** The roots that the policy registers. With self-authorization, the policy must also allow this KMS the operation. */
  async #ask(operation: KmsOperation, wanted?: WantedEpochs): Promise<CurrentRoot | undefined> {
    const { config, evidence, verifier, rules } = this.#services;
    const { authorizer, appraisal } = rules;
    if (!config.enforceSelfAuthorization) return authorizer.currentRoot();
    const info = await ownBootInfo(await verifyOwnEvidence(evidence, verifier), appraisal, authorizer);
    return (await authorizer.authorizeKms(info, operation, wanted)).epochs;
  }
}

/** The newest block counts only if it registers a later epoch. Otherwise a root could be swapped back and forth. */
function newerOf(confirmed: CurrentRoot | undefined, head: CurrentRoot | undefined): CurrentRoot | undefined {
  return (head?.latestRootEpoch ?? -1) > (confirmed?.latestRootEpoch ?? -1) ? head : confirmed;
}

function assertUnlisted(epoch: number, head: CurrentRoot | undefined): void {
  if ((head?.latestRootEpoch ?? 0) >= epoch)
    throw invalidArgument(
      `root epoch ${epoch} is registered already, and the chain has not confirmed that yet: wait for the confirmation`,
    );
}
