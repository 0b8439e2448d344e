import type { KmsConfig } from '../../config/kms-config.js';
import { messageChain } from '../../errors/base.js';
import type { AppAuthorizer, CurrentRoot } from '../../kms/app-authorizer.js';
import { registryProblem } from '../../kms/epochs/epoch-report.js';
import type { LiveKeyring } from '../../kms/epochs/live-keyring.js';
import type { RootRotation } from '../../kms/epochs/root-rotation.js';
import type { Problem, Readiness } from '../../kms/readiness/readiness.js';
import type { Log } from '../../log/log.js';
import { gauge, type Metric } from '../../metrics/metric.js';
import { joinCredentials } from '../kms/join-in-turn.js';
import { backoff, SYSTEM_TIMING } from '../timing.js';

/** Milliseconds between questions to the policy during a rotation. At other times none are added. */
const POLL_MS = 2_000;
/** Milliseconds between two rounds through `core.join`. */
const FETCH_PAUSE = { first: 2_000, most: 30_000 };

export interface FollowerServices {
  readonly config: Pick<KmsConfig, 'join' | 'joinTicketFile' | 'joinTokenFile'>;
  readonly policy: { readonly authorizer: AppAuthorizer };
  readonly readiness: Readiness;
  readonly log: Log;
}

/** Keeps a KMS in step with its policy: fetches registered roots from `core.join`, and activates the current one. */
export class RootFollower {
  readonly #live: LiveKeyring;
  readonly #rotation: RootRotation;
  readonly #services: FollowerServices;
  readonly #stopped = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #registry: CurrentRoot | undefined;
  #activating: Promise<void> | null = null;
  #fetching: Promise<void> | null = null;

  constructor(live: LiveKeyring, rotation: RootRotation, services: FollowerServices) {
    this.#live = live;
    this.#rotation = rotation;
    this.#services = services;
  }

  /** The registered roots, by the latest answer of the policy; undefined before the first, and where there are none. */
  get registry(): CurrentRoot | undefined {
    return this.#registry;
  }

  /** An idle KMS must notice an activation too: clients of the new root cannot even connect to it before. */
  start(): void {
    this.#timer = setInterval(() => void this.#poll(), POLL_MS).unref();
  }

  /** Takes what an answer of the policy says of the roots. Resolves when an activation that is due has been tried. */
  readonly observe = (registry: CurrentRoot | undefined): Promise<void> | void => {
    if (registry === undefined) return void (this.#registry = undefined);
    const { config, readiness, log } = this.#services;
    const { keyring } = this.#live;
    if (this.#registry === undefined) readiness.set('root epochs', () => this.#problem());
    // An answer that names only the current root does not withdraw a pending one.
    if (registry.latestRootEpoch !== undefined || registry.rootEpochHash !== this.#registry?.rootEpochHash)
      this.#registry = registry;
    if (this.#fetching === null && config.join.length > 0 && keyring.missing(registry) !== null)
      this.#fetching = this.#fetch().finally(() => (this.#fetching = null));
    if (!keyring.isOutdated(registry)) return undefined;
    this.#activating ??= this.#live
      .activate(registry)
      .catch((error: unknown) => log.error({ error: messageChain(error) }, 'the new root cannot be activated'))
      .finally(() => (this.#activating = null));
    return this.#activating;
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
    clearInterval(this.#timer);
    this.#stopped.abort();
    await this.#live.close();
  }

  async #poll(): Promise<void> {
    const { keyring } = this.#live;
    if (keyring.epochs.length === keyring.currentEpoch + 1 && this.#problem()?.status !== 'failed') return;
    // An outage of the policy has a readiness check of its own.
    const registry = await this.#services.policy.authorizer.currentRoot?.().catch(() => undefined);
    // A policy service names only the current root here; what a decision said of later ones still holds.
    if (
      registry !== undefined &&
      (keyring.isOutdated(registry) || registry.rootEpochHash !== this.#registry?.rootEpochHash)
    )
      await this.observe(registry);
  }

  async #fetch(): Promise<void> {
    const { config, log } = this.#services;
    const { signal } = this.#stopped;
    for (let round = 1; ; round++) {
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
          log.warn({ sourceUrl, error: messageChain(error) }, `cannot fetch root epoch ${missing.epoch}`);
        }
      }
      await SYSTEM_TIMING.sleep(backoff(round, FETCH_PAUSE, SYSTEM_TIMING.random), signal).catch(() => undefined);
    }
  }

  #problem(): Problem | null {
    const { keyring } = this.#live;
    const detail = this.#registry === undefined ? null : registryProblem(keyring, this.#registry);
    if (detail === null) return null;
    return keyring.hashAt(keyring.currentEpoch) === this.#registry?.rootEpochHash
      ? { status: 'warning', reason: 'the next root is not held yet', detail }
      : { status: 'failed', reason: 'the current root is not served', detail };
  }
}
