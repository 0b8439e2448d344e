// A `registry` is what the policy says of the roots: the current one, and the newest that it *registers*. The folder
// `replaced/` keeps roots that this KMS has set aside, and `core.join` lists the replicas to fetch roots from.
import { backoff } from '../../lib/async/backoff.ts';
import type { Keyring } from '../keys/keyring.ts';
import type { KmsConfig } from '../config/kms-config.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { AppAuthorizer, CurrentRoot } from '../authorization/app-authorizer.ts';
import { registeredConflict, registryProblem } from '../epochs/epoch-report.ts';
import type { LiveKeyring } from '../epochs/live-keyring.ts';
import type { RootRotation } from './root-rotation.ts';
import type { ServedEpochs } from '../epochs/served-epochs.ts';
import type { TrustDomain } from '../identity/trust-domain.ts';
import type { Problem, Readiness } from '../health/readiness.ts';
import type { Log } from '../../lib/log/log.ts';
import { gauge, type Metric } from '../../lib/metrics/metric.ts';
import { joinCredentials } from '../roots/join-credentials.ts';
import type { Timing } from '../../lib/async/timing.ts';

/** Milliseconds between two rounds through `core.join`. */
const FETCH_PAUSE = { first: 2_000, most: 30_000 };

export interface FollowerServices {
  readonly config: Pick<KmsConfig, 'join' | 'joinTicketFile' | 'joinTokenFile'>;
  readonly policy: { readonly authorizer: AppAuthorizer };
  readonly served: ServedEpochs;
  readonly readiness: Readiness;
  readonly trustDomain: TrustDomain;
  /** Unix seconds. */
  readonly clock: () => number;
  readonly timing: Timing;
  readonly log: Log;
}

/** Keeps a KMS in step with its policy: gets registered roots from `replaced/` or `core.join`, and activates the current one. */
export class RootFollower {
  readonly #live: LiveKeyring;
  readonly #rotation: RootRotation;
  readonly #services: FollowerServices;
  readonly #stopped = new AbortController();
  #registry: CurrentRoot | undefined;
  #hasResponse = false;
  /** Chain hash of the last root that was looked for in `replaced/`. */
  #lastSoughtHash = '';
  #activating: Promise<void> | null = null;
  #fetching: Promise<void> | null = null;

  constructor(live: LiveKeyring, rotation: RootRotation, services: FollowerServices) {
    this.#live = live;
    this.#rotation = rotation;
    this.#services = services;
  }

  /**
   * The registered roots, by the latest response of the policy; undefined before the first, and where there are none.
   */
  get registry(): CurrentRoot | undefined {
    return this.#registry;
  }

  /**
   * Takes what a response of the policy says of the roots. It begins to fetch a registered root that this KMS lacks,
   * and activates a later root that has become current. Resolves when that activation has been tried.
   */
  readonly observe = async (registry: CurrentRoot | undefined): Promise<void> => {
    const { keyring } = this.#live;
    this.remember(registry);
    if (registry === undefined) return;
    this.#fetchIfMissing(keyring, registry);
    await this.#activateIfDue(keyring, registry);
  };

  metrics(): readonly Metric[] {
    const { keyring } = this.#live;
    const isMissing = keyring.missing(this.#registry) !== null;
    return [
      gauge('dstack_kms_root_epoch', 'The root epoch that this KMS serves.', keyring.currentEpoch),
      gauge('dstack_kms_root_epoch_missing', '1 while this KMS lacks a registered root.', Number(isMissing)),
    ];
  }

  async close(): Promise<void> {
    this.#stopped.abort();
    await this.#live.close();
  }

  /**
   * Asks the policy while a root is pending, or the current one is not served. An idle KMS must notice an activation by
   * itself, because clients of the new root cannot connect to it until it has.
   */
  async poll(): Promise<void> {
    const { keyring } = this.#live;
    const hasPendingRoot = keyring.epochs.length > keyring.currentEpoch + 1;
    if (!hasPendingRoot && this.#problem()?.status !== 'failed') return;
    const { policy, trustDomain, clock } = this.#services;
    // An outage of the policy has a readiness check of its own.
    const registry = await policy.authorizer.currentRoot().catch(() => undefined);
    if (registry?.rootEpochHash === keyring.hashAt(keyring.currentEpoch))
      trustDomain.confirm(keyring.currentEpoch, clock());
    if (registry === undefined) return;
    // A policy service names only the current root in this response, whereas its decisions also name later roots. So
    // the response is used only if it names another current root than before, or one that is due to be activated.
    const isNews = keyring.isOutdated(registry) || registry.rootEpochHash !== this.#registry?.rootEpochHash;
    if (isNews) await this.observe(registry);
  }

  /**
   * Keeps what the policy has said of the roots. It adds the readiness check when the policy begins to name roots, or
   * when the first response names none although this KMS has served a later root than the first.
   */
  remember(registry: CurrentRoot | undefined): void {
    const { served, readiness } = this.#services;
    const beginsToNameRoots = registry !== undefined && this.#registry === undefined;
    const lacksServedRoot = registry === undefined && !this.#hasResponse && served.rootEpoch > 0;
    if (beginsToNameRoots || lacksServedRoot) readiness.set('root epochs', () => this.#problem());
    this.#hasResponse = true;
    // A response that only repeats the current root does not withdraw a pending one.
    const onlyRepeatsCurrent =
      registry !== undefined &&
      registry.latestRootEpoch === undefined &&
      registry.rootEpochHash === this.#registry?.rootEpochHash;
    if (!onlyRepeatsCurrent) this.#registry = registry;
  }

  /**
   * Begins to look for a registered root that this KMS lacks, unless another root has been served under that epoch.
   * Without `core.join`, only `replaced/` can be searched, so the search for the same root is not repeated.
   */
  #fetchIfMissing(keyring: Keyring, registry: CurrentRoot): void {
    const { config, served } = this.#services;
    const missing = registeredConflict(registry, served) === null ? keyring.missing(registry) : null;
    if (missing === null) {
      this.#lastSoughtHash = '';
      return;
    }
    const isWorthTrying = config.join.length > 0 || missing.hash !== this.#lastSoughtHash;
    if (this.#fetching !== null || !isWorthTrying) return;
    this.#lastSoughtHash = missing.hash;
    this.#fetching = this.#fetchMissingRoot().finally(() => (this.#fetching = null));
  }

  /**
   * Activates a later root that the policy names as current, if this KMS holds it and has not recorded a still later
   * one as served. Concurrent callers share one attempt, and a failure is only logged.
   */
  #activateIfDue(keyring: Keyring, registry: CurrentRoot): Promise<void> | undefined {
    const { served, log } = this.#services;
    if (!keyring.isOutdated(registry) || served.rootRollback(keyring, registry.rootEpoch) !== null) return undefined;
    this.#activating ??= this.#live
      .activate(registry)
      .catch((error: unknown) =>
        log.error(
          { error: messageChain(error) },
          'this KMS failed to activate the new root, so it releases nothing for now; it keeps trying',
        ),
      )
      .finally(() => (this.#activating = null));
    return this.#activating;
  }

  /**
   * Gets the missing registered root. It looks in `replaced/`, and then asks each replica of `core.join` in turn, again
   * and again, until the root is held or the KMS stops. Never rejects.
   */
  async #fetchMissingRoot(): Promise<void> {
    const { config, timing, log } = this.#services;
    const { signal } = this.#stopped;
    await this.#recoverFromReplaced();
    for (let round = 1; config.join.length > 0; round++) {
      for (const sourceUrl of config.join) {
        const missing = this.#live.keyring.missing(this.#registry);
        if (missing === null || signal.aborted) return;
        try {
          return await this.#rotation.fetch({
            sourceUrl,
            ...joinCredentials(config),
            rootEpochHash: missing.hash,
            signal,
          });
        } catch (error) {
          log.warn(
            { sourceUrl, error: messageChain(error) },
            `failed to fetch root epoch ${missing.epoch}; this KMS keeps asking the replicas in core.join`,
          );
        }
      }
      await timing.sleep(backoff(round, FETCH_PAUSE, timing.random), signal).catch(() => undefined);
    }
  }

  /** Brings the registered root back from `replaced/` if it is there, and activates it if it is current. */
  async #recoverFromReplaced(): Promise<void> {
    try {
      await this.#rotation.recover(this.#registry);
      if (this.#registry !== undefined) await this.#live.activate(this.#registry);
    } catch (error) {
      this.#services.log.warn(
        { error: messageChain(error) },
        'this KMS failed to bring a registered root back from replaced/ in its key directory, or failed to activate the current root',
      );
    }
  }

  /**
   * The readiness check of the roots. It fails if the policy went back to an earlier root, or if this KMS does not
   * serve the policy's current root. A problem with only the next root is a warning.
   */
  #problem(): Problem | null {
    const { keyring } = this.#live;
    const { served } = this.#services;
    const detail = this.#hasResponse ? registryProblem(keyring, this.#registry, served) : null;
    if (detail === null) return null;
    if ((this.#registry?.rootEpoch ?? 0) < served.rootEpoch)
      return { status: 'failed', reason: 'the policy went back to a retired root', detail };
    return keyring.hashAt(keyring.currentEpoch) === this.#registry?.rootEpochHash
      ? { status: 'warning', reason: 'the next root is not held yet', detail }
      : { status: 'failed', reason: 'the current root is not served', detail };
  }
}
