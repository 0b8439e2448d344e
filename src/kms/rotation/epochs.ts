import type { Timing } from '../../lib/async/timing.js';
import { messageChain } from '../../lib/errors/base.js';
import { type AppAuthorizer, oldestRootOf } from '../app-authorizer.js';
import type { StoredKeySet } from '../key-store.js';
import type { Keyring } from '../keyring.js';
import type { Problem } from '../readiness/readiness.js';
import { EpochGuard } from '../epochs/epoch-guard.js';
import { returnToLeak } from '../reports/epoch-report.js';
import { applicationRoot } from '../epochs/grant-epochs.js';
import { LiveKeyring } from '../epochs/live-keyring.js';
import { type EpochLogs, NextActivation } from './next-activation.js';
import { PeerEpochs, type PeerEpochsOptions } from '../replicas/epoch-comparison.js';
import { guardedPolicy, type Guards, type ReleasePolicy, releasePolicy } from '../epochs/release-policy.js';
import { type FollowerServices, RootFollower } from './root-follower.js';
import { RootRotation, type RotationServices } from './root-rotation.js';
import type { ServedEpochs } from '../epochs/served-epochs.js';
import type { RootServices, ServedRoots } from '../epochs/served-roots.js';
import { ShownRoots } from '../epochs/shown-roots.js';
import { perObject } from '../../lib/async/per-object.js';
import type { AppLeak } from '../epochs/app-leak.js';

/** Milliseconds between two looks at the peers and at the room for a pending root. */
const ROUND_MS = 60_000;
/** Milliseconds between requests to the policy during a rotation. At other times none are added. */
const POLL_MS = 2_000;
/** Milliseconds between two looks at the epochs of a policy file. */
const FILE_MS = 1_000;

export type EpochServices = RootServices &
  FollowerServices &
  Omit<RotationServices, 'guard' | 'next' | 'peers'> & {
    readonly policy: { readonly forAnybody?: AppAuthorizer };
    readonly replicas: Pick<PeerEpochsOptions, 'peers' | 'ask'>;
    readonly logs: EpochLogs;
    readonly timing: Timing;
    /** Makes the listeners answer with changed roots. */
    readonly serve: (next: ServedRoots) => Promise<void>;
  };

/** Rotation in a serving KMS: its parts, its timers and its readiness. docs/design/root-keys.md has the rules. */
export class Epochs {
  readonly live: LiveKeyring;
  readonly served: ServedEpochs;
  readonly rotation: RootRotation;
  readonly follower: RootFollower;
  readonly shownRoots = perObject((roots: ServedRoots) => new ShownRoots(roots, this.served, this.#services.config));
  /** Asks nobody, since peers are among those who want to know. */
  readonly leakOf = (appId: string): Record<'own' | 'ofPeers', AppLeak | undefined> => ({
    own: this.served.leaks.get(appId),
    ofPeers: this.#peers.lastTestimony(appId).leak,
  });
  readonly #services: EpochServices;
  readonly #guards: Guards;
  readonly #next: NextActivation;
  readonly #peers: PeerEpochs;
  readonly #stopped = new AbortController();

  constructor(stored: StoredKeySet, first: ServedRoots, services: EpochServices) {
    const { policy, served, replicas, clock, timing, log } = services;
    const { authorizer, forAnybody = authorizer } = policy;
    this.#services = services;
    this.served = served;
    this.live = new LiveKeyring(stored, first, services, async (changed) => {
      await services.serve(changed);
      // Waits for the end of this change.
      setImmediate(() => void this.#next.prepare());
    });
    this.#next = new NextActivation(this.live, services.logs, served.store);
    this.#peers = new PeerEpochs({
      ...replicas,
      keyring: () => this.live.keyring,
      appIds: () => (authorizer.epochSource.kind === 'monotonic' ? [] : this.#guards.guard.appIds),
      epochsOf: async (appId) => {
        const [appEpoch, stay] = await Promise.all([
          this.#guards.guard.published(this.live.keyring, appId, 'peers'),
          authorizer.appRootEpoch(appId, 'peers'),
        ]);
        return {
          rootEpoch: applicationRoot(this.live.keyring.currentEpoch, served.oldestRootEpoch, stay),
          appEpoch,
          leak: served.leaks.get(appId),
        };
      },
      clock,
      timing,
      log,
    });
    const guard = new EpochGuard(
      served,
      authorizer,
      log,
      services.logs,
      replicas.peers.length > 0 ? this.#peers : undefined,
    );
    this.rotation = new RootRotation(this.live, { ...services, guard, next: this.#next, peers: this.#peers });
    this.follower = new RootFollower(this.live, this.rotation, { ...services, policy: { authorizer: forAnybody } });
    this.#guards = { served, guard, observe: this.follower.observe };
  }

  /** Records the epochs that this KMS starts with. Never rejects: each release tries again. */
  async recordStart(): Promise<void> {
    const { keyring } = this.live;
    const { log } = this.#services;
    await this.served.rememberRoot(keyring).catch((error: unknown) => log.error({}, messageChain(error)));
    await Promise.all([this.#guards.guard.recordListed(keyring), this.#followStays()]);
    if (this.served.store.path === null && keyring.epochs.length > 1)
      log.warn(
        {},
        'the epochs that are served cannot be recorded, and a restart forgets them: name a disk in core.audit.directory',
      );
  }

  releasePolicy({ keyring, stored, rpcCert }: ServedRoots): ReleasePolicy {
    return releasePolicy(this.#services.policy.authorizer, keyring, this.#guards, [stored.rpcCert, rpcCert]);
  }

  /** For probes and calls that anybody may make. Its answers may be older, so it decides no release. */
  publicPolicy(keyring: Keyring): AppAuthorizer {
    const { authorizer, forAnybody = authorizer } = this.#services.policy;
    return guardedPolicy(forAnybody, keyring, this.#guards);
  }

  /** Begins to watch the policy and the peers. */
  start(): void {
    const { policy, readiness } = this.#services;
    const { guard } = this.#guards;
    readiness.set('epochs', () => this.#problem());
    const look = (): Promise<unknown> => Promise.all([this.#peers.look(), this.#next.prepare(), guard.refresh()]);
    void look();
    this.#every(ROUND_MS, look);
    this.#every(POLL_MS, () => Promise.all([this.follower.poll(), this.#followStays()]));
    if (policy.authorizer.epochSource.kind === 'listed')
      this.#every(FILE_MS, () => guard.recordListed(this.live.keyring));
  }

  async close(): Promise<void> {
    this.#stopped.abort();
    this.#peers.close();
    await this.follower.close();
    await this.served.settled();
  }

  /** An idle KMS must notice the end of the last stay: guests of the next root cannot connect to its usual address before. */
  async #followStays(): Promise<void> {
    const { keyring } = this.live;
    if (this.served.oldestRootEpoch >= keyring.currentEpoch) return;
    const { authorizer, forAnybody = authorizer } = this.#services.policy;
    // Both failures have readiness checks of their own.
    const registry = await forAnybody.currentRoot().catch(() => undefined);
    if (registry !== undefined && registry.rootEpochHash === keyring.hashAt(keyring.currentEpoch))
      await this.served.rememberRoot(keyring, oldestRootOf(registry)).catch(() => undefined);
  }

  /** @param task never rejects */
  #every(ms: number, task: () => Promise<unknown>): void {
    const run = (): void => {
      this.#every(ms, task);
      void task();
    };
    this.#services.timing.sleep(ms, this.#stopped.signal).then(run, () => undefined);
  }

  #problem(): Problem | null {
    const { problem } = this.served;
    const { keyring } = this.live;
    return (
      warning('a leaked root is current again', returnToLeak(keyring, keyring.currentEpoch, this.served)) ??
      warning('a new epoch cannot be recorded, so its keys are refused', problem === null ? [] : [problem]) ??
      warning('the policy went back to a retired epoch of an application', this.rotation.appRollbacks()) ??
      warning('replicas disagree about epochs', this.#peers.problems) ??
      warning('the next root cannot be activated safely', this.#next.problems)
    );
  }
}

function warning(reason: string, details: readonly string[]): Problem | null {
  const [first] = details;
  if (first === undefined) return null;
  return {
    status: 'warning',
    reason,
    detail: details.length > 1 ? `${first}. \`dstack kms epochs\` lists more` : first,
  };
}
