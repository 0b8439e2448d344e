import { setMaxListeners } from 'node:events';
import type { Timing } from '../../lib/async/timing.ts';
import type { AttestationVerifier } from '../../attestation/evidence/attestation-verifier.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { diagnosed } from '../../lib/errors/diagnostic.ts';
import type { AdmissionRules } from '../admission/admit.ts';
import { type AppAuthorizer, type CurrentRoot, type KeyEpochs, oldestRootOf } from '../authorization/app-authorizer.ts';
import type { EnvEncryptKeyDependencies } from '../release/env-encrypt-key.ts';
import type { StoredKeySet } from '../keys/key-store.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { SeenRevision } from '../policy/seen-revision.ts';
import type { Problem, Readiness } from '../health/readiness.ts';
import type { KeySource } from '../roots/key-source.ts';
import type { TrustDomain } from '../identity/trust-domain.ts';
import type { RollbackRecord } from './confirm-rollback.ts';
import { EpochGuard } from '../epochs/epoch-guard.ts';
import { returnToLeak } from '../epochs/epoch-report.ts';
import { applicationRoot } from '../epochs/grant-epochs.ts';
import { LiveKeyring } from '../epochs/live-keyring.ts';
import { type EpochLogs, NextActivation } from './next-activation.ts';
import { EpochComparison } from '../replicas/epoch-comparison.ts';
import { EpochExchange } from '../replicas/epoch-exchange.ts';
import type { PeerLink } from '../replicas/peer-link.ts';
import { AppFollower } from './app-follower.ts';
import { guardedPolicy, type Guards, type ReleasePolicy, releasePolicy } from '../epochs/release-policy.ts';
import { type FollowerServices, RootFollower } from './root-follower.ts';
import { RootRotation, type RotationServices } from './root-rotation.ts';
import type { AppRecord } from '../keys/stored-epochs.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import type { RootServices, ServedRoots } from '../epochs/served-roots.ts';
import { ShownRoots } from '../epochs/shown-roots.ts';
import { perObject } from '../../lib/async/per-object.ts';
import { bindingPart } from '../epochs/rollbacks.ts';
import { appRollbacks } from './rotation-report.ts';

/** Milliseconds between two looks at the rollbacks and at the room for a pending root. */
const ROUND_MS = 60_000;
/** Milliseconds between requests to the policy about the roots during a rotation. */
const POLL_MS = 2_000;
/** Milliseconds between two looks at the policy's app epochs. */
const APPS_MS = 1_000;

export interface EpochServices extends RootServices {
  readonly config: RootServices['config'] & FollowerServices['config'] & RotationServices['config'];
  readonly policy: {
    readonly authorizer: AppAuthorizer;
    /** The same policy for calls that anybody may make. Its answers may be older. */
    readonly forAnybody?: AppAuthorizer;
    readonly seenRevision: SeenRevision;
  };
  readonly rules: AdmissionRules;
  readonly served: ServedEpochs;
  readonly verifier: AttestationVerifier;
  readonly keySource: KeySource;
  readonly readiness: Readiness;
  readonly trustDomain: TrustDomain;
  readonly logs: EpochLogs;
  readonly timing: Timing;
  /** Makes a link to each of `core.audit.peers`. */
  readonly connect: (stopped: AbortSignal) => readonly PeerLink[];
  /** Makes the listeners answer with changed roots. */
  readonly serve: (next: ServedRoots) => Promise<void>;
  /** Writes a rollback into the audit log. */
  readonly record: (rollback: RollbackRecord) => Promise<void>;
}

/** Rotation in a serving KMS: its parts, its timers and its readiness. docs/design/root-keys.md has the rules. */
export class Epochs {
  readonly live: LiveKeyring;
  readonly served: ServedEpochs;
  readonly rotation: RootRotation;
  readonly follower: RootFollower;
  readonly exchange: EpochExchange;
  readonly comparison: EpochComparison;
  readonly shownRoots = perObject((roots: ServedRoots) => new ShownRoots(roots, this.served, this.#services.config));
  /** What a sealing key needs to know of this KMS's record of an application, and of its peers' records. */
  readonly recordsOf: EnvEncryptKeyDependencies['recordsOf'] = async (appId) => ({
    isUncompared: await this.exchange.isUncomparedForSealing(appId),
    own: this.served.recordOf(appId),
    ofPeers: bindingPart(this.exchange.recordOf(appId), this.#services.policy.authorizer.epochSource.kind),
  });
  readonly #services: EpochServices;
  readonly #guards: Guards;
  readonly #nextActivation: NextActivation;
  readonly #apps: AppFollower;
  readonly #stopped = new AbortController();

  constructor(stored: StoredKeySet, first: ServedRoots, services: EpochServices) {
    const { policy, served } = services;
    const { authorizer, forAnybody = authorizer } = policy;
    this.#services = services;
    this.served = served;
    // An administrator's call activates too. The follower would take its own older response for a policy that went back.
    const onActivation = (registry: CurrentRoot): void => this.follower.remember(registry);
    this.live = new LiveKeyring(stored, first, { ...services, onActivation }, async (changed) => {
      await services.serve(changed);
      // `prepare` takes the keyring's lock, so it must run after this change has ended.
      setImmediate(() => void this.#nextActivation.prepare());
    });
    this.#nextActivation = new NextActivation(this.live, services.logs, served.store);
    const { signal: stopped } = this.#stopped;
    // Every call to a peer listens to this signal, so the number of listeners has no limit.
    setMaxListeners(0, stopped);
    // The parts below need each other. Their callbacks run only after this constructor has ended.
    const shared = {
      ...services,
      authorizer,
      policyKind: authorizer.epochSource.kind,
      stopped,
      keyring: () => this.live.keyring,
    };
    this.exchange = new EpochExchange({
      ...shared,
      links: services.connect(stopped),
      unlistedPolicy: () => (authorizer.epochSource.kind === 'asked' ? authorizer.epochSource.unlistedPolicy() : ''),
      onWanted: (appIds) => this.#apps.follow(appIds),
      onChanges: (records) => this.#apps.followPeer(records),
    });
    const guard = new EpochGuard({
      ...shared,
      peers: this.exchange,
      onDecision: (appId, named) => this.#apps.noteAnswer(appId, named),
    });
    const apps = new AppFollower({ ...shared, guard });
    this.#apps = apps;
    const epochsOf = (appId: string) => this.#epochsOf(appId);
    const parts = { guard, apps, exchange: this.exchange, next: this.#nextActivation };
    this.comparison = new EpochComparison({ ...shared, ...parts, epochsOf });
    this.rotation = new RootRotation(this.live, { ...services, ...parts, peers: this.comparison });
    this.follower = new RootFollower(this.live, this.rotation, { ...services, policy: { authorizer: forAnybody } });
    this.#guards = {
      served,
      guard,
      observe: (registry) => {
        apps.noteRoots(registry);
        return this.follower.observe(registry);
      },
      onDenial: (appId) => apps.noteDenial(appId),
    };
  }

  /**
   * Records the root epoch that this KMS starts with and, under a policy file, the app epochs. Never rejects, because each release tries a
   * failed write again.
   */
  async recordStart(): Promise<void> {
    const { keyring } = this.live;
    const { log } = this.#services;
    await this.served.rememberRoot(keyring).catch((error: unknown) => log.error({}, messageChain(error)));
    await Promise.all([this.#apps.follow(), this.#followStays()]);
    if (this.served.store.path === null && keyring.epochs.length > 1)
      log.warn(
        {},
        'this KMS has no disk to record its served epochs on, so a restart forgets them: name one in core.audit.directory',
      );
  }

  /** Returns the policy that decides releases under these roots. It asks afresh each time, and checks the epochs. */
  releasePolicy({ keyring, stored, rpcCert }: ServedRoots): ReleasePolicy {
    return releasePolicy(this.#services.policy.authorizer, keyring, this.#guards, [stored.rpcCert, rpcCert]);
  }

  /**
   * Returns the policy for probes and for calls that anybody may make. Its answers may be cached, so it must not decide
   * a release.
   */
  publicPolicy(keyring: Keyring): AppAuthorizer {
    const { authorizer, forAnybody = authorizer } = this.#services.policy;
    return guardedPolicy(forAnybody, keyring, this.#guards);
  }

  /** Starts the timers that watch the policy, and adds the readiness check. */
  start(): void {
    const { policy, readiness } = this.#services;
    readiness.set('epochs', () => this.#problem());
    const review = (): Promise<unknown> => Promise.all([this.#nextActivation.prepare(), this.#apps.refresh()]);
    void review();
    const storedLeads = this.served.record.peers ?? [];
    void this.#apps.followPeer(storedLeads.map((lead) => [lead.appId, lead]));
    this.#every(ROUND_MS, review);
    this.#every(POLL_MS, () => Promise.all([this.follower.poll(), this.#followStays()]));
    if (policy.authorizer.epochSource.kind !== 'monotonic') this.#every(APPS_MS, () => this.#apps.poll());
    this.#every(APPS_MS, () => this.#followLeaks());
    this.#every(APPS_MS, () => this.exchange.recordLeads().catch(() => undefined));
    this.#every(APPS_MS, () => this.#followRevision());
  }

  async close(): Promise<void> {
    this.#stopped.abort();
    await this.follower.close();
    await this.exchange.recordLeads().catch(() => undefined);
    await this.served.settled();
  }

  /**
   * Returns the epochs that this KMS would give an application that asks for no particular root, and the application's
   * recorded leak. These are compared with a peer's.
   */
  async #epochsOf(appId: string): Promise<KeyEpochs & AppRecord> {
    const { authorizer } = this.#services.policy;
    const { keyring } = this.live;
    const [appEpoch, stay] = await Promise.all([
      this.#guards.guard.published(keyring, authorizer, appId, 'peers'),
      authorizer.appRootEpoch(appId, 'peers'),
    ]);
    const rootEpoch = applicationRoot(keyring.currentEpoch, this.served.oldestRootEpoch, stay);
    return { rootEpoch, appEpoch, leak: this.served.leaks.get(appId) };
  }

  /**
   * Polls the policy service for leaks, if this KMS has peers or is the peer of another replica. A lone KMS need not
   * poll, since it learns of a leak when the application calls.
   */
  async #followLeaks(): Promise<void> {
    if (this.exchange.peers.length > 0 || this.exchange.isFollowed) await this.#apps.pollLeaks();
  }

  /**
   * While applications stay on an earlier root, this asks the policy for the oldest root still in use, and records it.
   * The KMS shows that root at its usual address, so guests that pin a later root cannot connect there until the KMS
   * notices that the stay has ended. An idle KMS would not notice without asking.
   */
  async #followStays(): Promise<void> {
    const { keyring } = this.live;
    if (this.served.oldestRootEpoch >= keyring.currentEpoch) return;
    const { authorizer, forAnybody = authorizer } = this.#services.policy;
    // Errors are ignored here, because readiness reports a failing policy and a failing disk.
    const registry = await forAnybody.currentRoot().catch(() => undefined);
    if (registry !== undefined && registry.rootEpochHash === keyring.hashAt(keyring.currentEpoch))
      await this.served.rememberRoot(keyring, oldestRootOf(registry)).catch(() => undefined);
  }

  /**
   * If the policy numbers its revisions, this asks the policy for its current one, so that the highest is remembered.
   * An idle KMS that missed a revision would otherwise accept the one before it again.
   */
  async #followRevision(): Promise<void> {
    const { authorizer, seenRevision } = this.#services.policy;
    if (seenRevision.highest.number === 0) return;
    seenRevision.write();
    // A failure has a readiness check of its own.
    await authorizer.info().catch(() => undefined);
  }

  /** Runs `task` every `ms` milliseconds until the KMS stops, without waiting for it. The task must never reject. */
  #every(ms: number, task: () => Promise<unknown>): void {
    const run = (): void => {
      this.#every(ms, task);
      void task();
    };
    this.#services.timing.sleep(ms, this.#stopped.signal).then(run, () => undefined);
  }

  /** Returns the most serious readiness warning about epochs, or null if there is none. */
  #problem(): Problem | null {
    const { problem } = this.served;
    const { keyring } = this.live;
    const leaked = returnToLeak(keyring, keyring.currentEpoch, this.served);
    const rollbacks = appRollbacks(this.#apps);
    const unchecked = this.#apps.pollProblems();
    const first =
      warning('a leaked root is current again', leaked) ??
      warning('a new epoch cannot be recorded, so its keys are refused', problem === null ? [] : [problem]) ??
      warning('the policy went back to a retired epoch of an application', rollbacks) ??
      warning('replicas disagree about epochs', this.comparison.problems) ??
      warning('the next root cannot be activated safely', this.#nextActivation.problems) ??
      warning('leaks are not checked', unchecked);
    const isRisky = [leaked, rollbacks, unchecked].some(({ length }) => length > 0);
    return first !== null && isRisky ? { ...first, risksRevocation: true } : first;
  }
}

/** Makes a readiness warning that shows the first of `details`. Returns null if there are no details. */
function warning(reason: string, details: readonly string[]): Problem | null {
  const [first, ...more] = details;
  if (first === undefined) return null;
  return {
    status: 'warning',
    reason,
    detail: more.length > 0 ? diagnosed(`${first}. There are more problems`, 'MORE_EPOCH_PROBLEMS') : first,
  };
}
