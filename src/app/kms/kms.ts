import type { KmsConfig } from '../../kms/config/kms-config.ts';
import type { ListenAddress, Listener } from '../../http/listen/listener.ts';
import type { TcpPlace } from '../../http/listen/tcp.ts';
import type { ReloadReport } from '../../kms/handlers/admin.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import { checkHolders } from '../../kms/backup/holders.ts';
import type { Onboarding } from '../../onboard/onboarding.ts';
import { joinAnyKms } from '../../onboard/join.ts';
import { type AdminListeners, openAdminListeners } from './admin-listeners.ts';
import { appVersionHeader } from '../../lib/files/build-version.ts';
import type { ServingListener } from '../../http/listen/certificate-renewal.ts';
import { openHealthListener } from './health-listener.ts';
import { createOnboarding, noNewRoot, openOnboardLife } from './onboard-mode.ts';
import { createKmsServices, type KmsOverrides, type KmsServices } from './services.ts';
import { prepareServingMode, type ServingMode } from './normal-mode.ts';

export type KmsLife = 'onboarding' | 'serving' | 'stopped';

export interface KmsApp {
  /**
   * Resolves when the port is served: by Onboard if there are no keys yet, else by the KMS. Rejects with nothing left
   * running. With rotated roots it waits for the policy service, and `stop` makes it reject.
   */
  start(): Promise<void>;
  /** Reads configuration and policy files again, and tells, also the log, what has changed since the last time. */
  reload(): ReloadReport;
  /** Takes no new connections and lets calls in flight finish, for `graceMs` milliseconds at most. */
  stop(graceMs: number): Promise<void>;
  /** Resolves after `stop`. Rejects when the KMS could not start after onboarding; nothing is served then. */
  readonly ended: Promise<void>;
  readonly life: KmsLife;
  /** The current listen address, with the port the system chose; null while not listening. */
  readonly address: ListenAddress | null;
}

/** Milliseconds that connections of the onboard listener have to finish after the operator's Finish. */
const SWITCH_GRACE_MS = 5_000;

/** Milliseconds that calls of administrators have to finish when the KMS has stopped. */
const ADMIN_GRACE_MS = 1_000;

/**
 * The KMS process (notes/kms.md section 1) has two lives on one port: Onboard over plain HTTP while there are no keys,
 * then the KMS over RA-TLS. The switch happens at Finish, or at start when keys exist. This file alone decides which
 * life it is.
 */
export function createKmsApp(config: KmsConfig, overrides: KmsOverrides = {}): KmsApp {
  return new KmsProcess(config, overrides);
}

class KmsProcess implements KmsApp {
  readonly ended: Promise<void>;
  life: KmsLife = 'stopped';
  readonly #config: KmsConfig;
  readonly #overrides: KmsOverrides;
  #end = { resolve: (): void => undefined, reject: (_error: unknown): void => undefined };
  #listener: Listener | null = null;
  /** The same listener in the second life; null before. */
  #served: ServingListener | null = null;
  #adminListeners: AdminListeners | null = null;
  #serving: ServingMode | null = null;
  #isInService = true;
  #services: KmsServices | null = null;
  #switching: Promise<void> | null = null;
  #joining: Promise<void> | null = null;
  /** Aborts when `stop` is called. */
  readonly #stopped = new AbortController();

  constructor(config: KmsConfig, overrides: KmsOverrides) {
    this.#config = config;
    this.#overrides = overrides;
    this.ended = new Promise((resolve, reject) => (this.#end = { resolve, reject }));
    // Callers need not handle `ended`: an unhandled rejection would end the process.
    this.ended.catch(() => undefined);
  }

  get address(): ListenAddress | null {
    return this.#listener?.address ?? null;
  }

  async start(): Promise<void> {
    const services = await createKmsServices(this.#config, this.#overrides);
    this.#services = services;
    try {
      await services.sources.start();
      await this.#begin(services);
    } catch (error) {
      await this.#closeShared(services);
      throw error;
    }
  }

  /** Closes what both lives use. */
  async #closeShared(services: KmsServices): Promise<void> {
    await this.#adminListeners?.stop(ADMIN_GRACE_MS);
    await services.close();
  }

  async #begin(services: KmsServices): Promise<void> {
    await checkHolders(this.#config.backup);
    const state = await services.store.state();
    const { build, readiness, handover } = services;
    readiness.set('root keys', () =>
      this.life === 'serving' ? null : { status: 'failed', reason: 'no root keys are in use yet', detail: '' },
    );
    readiness.set('in service', () => {
      if (this.#stopped.signal.aborted) return { status: 'failed', reason: 'the KMS is stopping', detail: '' };
      return this.#isInService
        ? null
        : { status: 'failed', reason: 'taken out of service by an administrator', detail: '' };
    });
    // Only now: without those two checks, a KMS that has no keys would be ready.
    await openHealthListener(services);
    this.#adminListeners = await openAdminListeners(
      this.#config.admin,
      {
        status: async () => ({
          ...(await this.#serving?.fleet.status()),
          ...(await readiness.currentReport()),
          sharedSettings: [...services.settings].map(([name, value]) => ({ name, value })),
          needRestart: [...services.needRestart()],
          life: this.life === 'stopped' ? 'starting' : this.life,
          version: appVersionHeader(build),
          auditForecast: this.#serving?.audit().growth?.forecast() ?? undefined,
          rootPublicKey: this.#serving?.decisions().release.keyring.current.k256.publicKey ?? null,
        }),
        reload: () => this.reload(),
        setInService: (inService) => this.#setInService(inService, services),
        handover,
        serving: () => {
          if (this.#serving === null) throw invalidArgument('this KMS serves no keys yet');
          return this.#serving;
        },
        refusals: services.refusals,
        images: services.policy.imageCache,
      },
      services,
    );
    const { join, onboard } = this.#config;
    const { enabled, autoBootstrapDomain } = onboard;
    const missing = state === 'empty' && join.length === 0 ? noNewRoot(this.#config) : null;
    if (missing !== null) services.log.error({ directory: this.#config.certDir }, `no keys: ${missing}`);
    const awaitsRestore = missing !== null && this.#config.backup !== null;
    if (state === 'complete' || !enabled) await this.#serve(services, this.#config.rpc);
    else if (join.length > 0) this.#joining = this.#join(services, await this.#onboard(services));
    else if (autoBootstrapDomain === '' || awaitsRestore) await this.#onboard(services);
    else {
      const info = await createOnboarding(services).autoBootstrap(autoBootstrapDomain);
      if (info === null) services.log.warn({}, 'the new root keys have no attestation: this KMS got no evidence');
      await this.#serve(services, this.#config.rpc);
    }
  }

  reload(): ReloadReport {
    const config = this.#overrides.reloadConfig?.() ?? { needRestart: [], problem: null };
    const files = this.#services?.policy.reload() ?? [];
    const changes = files.flatMap((file) => file.changes);
    if (files.length > 0) this.#services?.log.info({ changes }, `policy files read again: ${changes.length} changes`);
    const problems = [config, ...files].flatMap(({ problem }) => (problem === null ? [] : [problem]));
    return { changes, needRestart: config.needRestart, problems };
  }

  #setInService(inService: boolean, { log }: KmsServices): void {
    log.warn({}, inService ? 'back in service' : 'taken out of service by an administrator: clients are sent away');
    this.#isInService = inService;
    this.#served?.sendClientsAway(!inService);
  }

  async stop(graceMs: number): Promise<void> {
    this.#stopped.abort();
    await this.#listener?.stop(graceMs);
    await this.#joining;
    await this.#switching;
    await this.#listener?.stop(graceMs);
    this.#listener = null;
    if (this.#services !== null) await this.#closeShared(this.#services);
    this.life = 'stopped';
    this.#end.resolve();
  }

  async #onboard(services: KmsServices): Promise<Onboarding> {
    const requestSwitch = (): void => {
      // Runs after the tick that writes the answer, so that its connection is among those allowed to finish.
      setImmediate(() => {
        this.#switching ??= this.#switch(services);
      });
    };
    const onboarding = createOnboarding(services);
    this.#listener = await openOnboardLife(services, onboarding, requestSwitch);
    this.life = 'onboarding';
    services.log.info({ address: this.address }, 'serving Onboard over plain HTTP: no keys yet');
    this.#overrides.onListening?.('onboarding', this.#listener.address);
    return onboarding;
  }

  /** Gets the keys from another KMS without an operator, while Onboard answers. */
  async #join(services: KmsServices, onboarding: Onboarding): Promise<void> {
    await joinAnyKms(onboarding, this.#config, { log: services.log, signal: this.#stopped.signal });
    if (!this.#stopped.signal.aborted) this.#switching ??= this.#switch(services);
  }

  /** Prepares everything that can fail while Onboard still answers, to keep the port closed as briefly as possible. */
  async #switch(services: KmsServices): Promise<void> {
    try {
      const place = this.#placeAfterOnboard();
      const life = await this.#prepare(services);
      await this.#listener?.stop(SWITCH_GRACE_MS);
      this.#listener = null;
      if (this.#stopped.signal.aborted) return;
      await this.#open(life, place, services);
    } catch (error) {
      if (!this.#stopped.signal.aborted) await this.#fail(services, error);
    }
  }

  async #fail(services: KmsServices, error: unknown): Promise<void> {
    await this.#listener?.stop(0);
    this.#listener = null;
    await this.#closeShared(services);
    this.life = 'stopped';
    this.#end.reject(error);
  }

  async #prepare(services: KmsServices): Promise<ServingMode> {
    return prepareServingMode(services, { signal: this.#stopped.signal, timing: this.#overrides.timing });
  }

  /** The KMS keeps Onboard's port, also one the system chose, unless the two are configured separately. */
  #placeAfterOnboard(): TcpPlace {
    const { rpc, onboard } = this.#config;
    const bound = this.address;
    return { host: rpc.address, port: rpc.port === onboard.port && bound?.kind === 'tcp' ? bound.port : rpc.port };
  }

  async #serve(services: KmsServices, { address, port }: KmsConfig['rpc']): Promise<void> {
    await this.#open(await this.#prepare(services), { host: address, port }, services);
  }

  async #open(life: ServingMode, place: TcpPlace, { log }: KmsServices): Promise<void> {
    this.#served = await life.open(place, this.#adminListeners);
    this.#listener = this.#served;
    this.#serving = life;
    if (!this.#isInService) this.#served.sendClientsAway(true);
    this.life = 'serving';
    log.info({ address: this.address }, 'serving the KMS over RA-TLS');
    this.#overrides.onListening?.('serving', this.#served.address);
  }
}
