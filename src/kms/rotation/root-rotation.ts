import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.js';
import { oneAtATime } from '../../lib/async/one-at-a-time.js';
import { hex } from '../../lib/encoding/hex.js';
import { messageChain } from '../../lib/errors/base.js';
import { invalidArgument } from '../../lib/errors/service-error.js';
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
import { rollBackApp, rollBackRoot, type RollbackServices } from './confirm-rollback.js';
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

export interface RotationServices extends ReportSources, Pick<RollbackServices, 'exchange' | 'record' | 'log'> {
  readonly config: { readonly enforceSelfAuthorization: boolean; readonly persist: boolean };
  /** With the policy itself: a KMS that lacks the current root must still be able to ask it. */
  readonly rules: AdmissionRules;
  readonly peers: ReportSources['peers'] & Pick<EpochComparison, 'unprepared' | 'nextEpochInUse'>;
  readonly evidence: OwnEvidence;
  readonly verifier: AttestationVerifier;
  readonly keySource: KeySource;
  readonly random: (length: number) => Uint8Array;
  /** Unix seconds. */
  readonly clock: () => number;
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
   * Never rejects: the roots are listed also while the policy is unavailable.
   * @param ofFleet true to count unprepared peers as problems. After a step on this KMS they are notes: it has succeeded
   */
  async report(ofFleet = false): Promise<EpochReport> {
    const { apps, next, peers } = this.#services;
    const problems: string[] = [];
    const note = (what: string) => (error: unknown) => (problems.push(`${what}: ${messageChain(error)}`), null);
    const registry = await this.#ask('kms_serve').catch(note('the policy does not allow this KMS, or gives no answer'));
    const head = (await this.#head().catch(note('the newest block of the chain cannot be read'))) ?? undefined;
    if (registry) {
      await this.recover(newerOf(registry, head)).catch(note('a root that was set aside cannot be brought back'));
      await this.#live.activate(registry).catch(note(`root epoch ${registry.rootEpoch} cannot be activated`));
      const { latestRootEpoch: rootEpoch = 0 } = registry;
      // A contract starts each epoch with empty allow lists: activating it then would stop every replica.
      if (rootEpoch > registry.rootEpoch)
        await this.#ask('kms_export_keys', { rootEpoch }).catch(
          note(`this KMS is not allowed in root epoch ${rootEpoch}`),
        );
    }
    await Promise.all([apps.review(), next.prepare(true), peers.look()]);
    const report = await reportOf(this.#live.keyring, { confirmed: registry, head }, problems, this.#services);
    if (!registry) return report;
    const unprepared = peers.unprepared(registry);
    return withFindings(report, [
      ...unprepared.problems.map((one) => (ofFleet ? one : asNote(`${one.text}.`))),
      ...unprepared.notes.map(asNote),
    ]);
  }

  /** @param more as for `gatherApplications`. @throws PolicyError */
  async applications(more: readonly string[]): Promise<Applications> {
    const registry = await this.#services.rules.authorizer.currentRoot();
    return applicationsOf(this.#live.keyring, registry, more, this.#services);
  }

  /** The secp256k1 public keys of the served roots after `epoch`. After the current one, only a rollback leaves any. */
  servedLater(epoch = this.#live.keyring.currentEpoch): Uint8Array[] {
    const { epochs } = this.#live.keyring;
    return epochs.slice(epoch + 1, this.#services.served.highestRootEpoch + 1).map(({ k256 }) => k256.publicKey);
  }

  checkAppEpoch(appId: string, alarms?: Parameters<typeof appEpochReport>[3]): Promise<Findings> {
    return appEpochReport(this.#live.keyring, appId, this.#services, alarms);
  }

  /** Where the policy names earlier epochs than were served. It asks only a policy file. Never rejects. */
  async fileRollbacks(): Promise<readonly string[]> {
    const { rules, served, apps } = this.#services;
    if (rules.authorizer.epochSource.kind !== 'listed') return [];
    await apps.follow();
    const registry = await rules.authorizer.currentRoot().catch(() => null);
    const isBack = registry !== null && (registry?.rootEpoch ?? 0) < served.rootEpoch;
    const root = isBack ? registryProblem(this.#live.keyring, registry, served) : null;
    return [...(root === null ? [] : [root]), ...appRollbacks(apps)];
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
      const { config, served, peers, evidence, random, clock } = this.#services;
      const { confirmed, head } = await this.#catchUp();
      const { keyring } = this.#live;
      const rollback =
        (confirmed?.rootEpoch ?? 0) < served.rootEpoch ? registryProblem(keyring, confirmed, served) : null;
      if (rollback !== null) throw invalidArgument(rollback);
      keyring.assertCurrent(confirmed);
      const isMarked = keyring.firstSafeEpoch() > keyring.currentEpoch;
      // A pending root has leaked too, also one that was made after an earlier leak.
      if (keyring.epochs.length > keyring.currentEpoch + 1 && !replace && !afterLeak) return;
      if (afterLeak && served.highestRootEpoch > keyring.currentEpoch)
        throw invalidArgument(
          `root epoch ${served.highestRootEpoch} has been served, and keeps its number: let the applications stay, activate it again, and then repeat this step`,
        );
      const epoch = nextEpoch(confirmed, config.persist, afterLeak);
      assertUnlisted(epoch, head);
      await peers.look();
      if (peers.nextEpochInUse !== null)
        throw invalidArgument(`root epoch ${epoch} is in use already: ${peers.nextEpochInUse}`);
      await this.#live.add(epoch, await generateNextRoot(evidence, random, clock(), afterLeak || isMarked));
    });
  }

  /** Sets the newest root aside, unless it is registered or was served. @throws as `create` */
  discard(): Promise<void> {
    return this.#alone(async () => {
      const { served, next } = this.#services;
      const registries = await this.#catchUp();
      const { keyring } = this.#live;
      const epoch = keyring.epochs.length - 1;
      if (epoch === keyring.currentEpoch) throw invalidArgument('no root is pending');
      if (['registered', 'pending'].includes(stateOf(epoch, keyring, registries, served)))
        throw invalidArgument(`root epoch ${epoch} is registered: withdraw it first`);
      await this.#live.discard(epoch);
      await next.release(epoch);
    });
  }

  /** @param appId null for the root epoch. @returns warnings. @throws as `rollBackRoot` */
  rollBack(appId: string | null, epoch: number, peer: string, isFalseAlarm = false): Promise<string[]> {
    return this.#alone(async () => {
      const services = { ...this.#services, live: this.#live, authorizer: this.#services.rules.authorizer };
      if (appId !== null) return rollBackApp(appId, epoch, peer, { ...services, isFalseAlarm });
      return rollBackRoot(epoch, await this.#ask('kms_serve'), peer, services).then(() => []);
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
      for (const [epoch, root] of roots.entries())
        if (live.keyring.hashAt(epoch) !== rootEpochHash(roots.slice(0, epoch + 1))) await live.add(epoch, root);
    });
    if (registry !== undefined) await live.activate(registry);
    const missing = live.keyring.missing(registry);
    if (missing !== null) throw invalidArgument(`${source.sourceUrl} does not hold root epoch ${missing.epoch} either`);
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

  /** Asks the policy, and follows it as far as the key directory allows. */
  async #catchUp(): Promise<Registries & { readonly confirmed: CurrentRoot | undefined }> {
    const [confirmed, head] = await Promise.all([this.#ask('kms_serve'), this.#head()]);
    await this.#recover(newerOf(confirmed, head));
    if (confirmed !== undefined) await this.#live.activate(confirmed);
    return { confirmed, head };
  }

  async #head(): Promise<CurrentRoot | undefined> {
    const { epochSource } = this.#services.rules.authorizer;
    return epochSource.kind === 'monotonic' ? epochSource.unconfirmedRoot() : undefined;
  }

  async #ask(operation: KmsOperation, wanted?: WantedEpochs): Promise<CurrentRoot | undefined> {
    const { config, evidence, verifier, rules } = this.#services;
    const { authorizer, appraisal } = rules;
    if (!config.enforceSelfAuthorization) return authorizer.currentRoot();
    const info = await ownBootInfo(await verifyOwnEvidence(evidence, verifier), appraisal, authorizer);
    return (await authorizer.authorizeKms(info, operation, wanted)).epochs;
  }
}

/** While both list an epoch, the confirmed entry counts: a root is never swapped back and forth. */
function newerOf(confirmed: CurrentRoot | undefined, head: CurrentRoot | undefined): CurrentRoot | undefined {
  return (head?.latestRootEpoch ?? -1) > (confirmed?.latestRootEpoch ?? -1) ? head : confirmed;
}

function assertUnlisted(epoch: number, head: CurrentRoot | undefined): void {
  if ((head?.latestRootEpoch ?? 0) >= epoch)
    throw invalidArgument(
      `root epoch ${epoch} is registered already, and the chain has not confirmed that yet: wait for it`,
    );
}
