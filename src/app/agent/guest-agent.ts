import { randomBytes } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import {
  type AttestationVerifier,
  createAttestationVerifier,
} from '../../attestation/evidence/attestation-verifier.js';
import { explainedEvidence } from '../../attester/explained-evidence.js';
import { queuedGpus } from '../../attester/gpu/queued-gpus.js';
import { QuoteMetrics } from '../../attester/quote-metrics.js';
import { QuoteService } from '../../attester/quote-service.js';
import { queuedEvidence } from '../../attester/queued-evidence.js';
import { RUNTIME_EVENT_PATHS } from '../../attester/runtime-events.js';
import { agentWeaknesses } from '../../guest-agent/config/weaknesses.js';
import { logWeaknesses, weaknessGauge } from '../weaknesses.js';
import type { AgentConfig } from '../../guest-agent/config/agent-config.js';
import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.js';
import { messageChain } from '../../lib/errors/base.js';
import { createMeasuredLog } from '../../guest-agent/measured-log.js';
import type { Provisioned } from '../../client/provision.js';
import { measureProvisioning } from '../../guest-agent/provisioning/measure-provisioning.js';
import type { BuildVersion } from '../../lib/files/build-version.js';
import type { Listener } from '../../http/listen/listener.js';
import type { PassedSocket } from '../../http/listen/unix.js';
import { type Metric, metricsText } from '../../lib/metrics/metric.js';
import { loadNative } from '../../native/loader.js';
import { listenOnVsock } from '../../native/vsock.js';
import { ContainerEngine } from '../../guest-agent/machine/container-engine.js';
import { linuxMachine } from '../../guest-agent/machine/linux-machine.js';
import { logEnvironmentProxy, proxyRoute } from '../../http/client/route.js';
import { watchApplicationHealth } from '../../guest-agent/machine/application-health.js';
import { certSignerFor, keysOfEpochsFor, obtainKeys } from '../../guest-agent/provisioning/agent-keys.js';
import { withEpochSearch } from '../../guest-agent/provisioning/boot-epochs.js';
import { type AgentListeners, type ListenerInputs, openExternalListener } from './external-listener.js';
import type { AgentPlatform } from './platform.js';
import { choosePlatform } from './choose-platform.js';
import { type AgentServices, createAgentServices, readMachineName } from './services.js';
import { buildVersion } from '../../lib/files/build-version.js';
import { certificateEnds } from '../../http/listen/certificate-renewal.js';
import { agentSources, type CollateralSources } from '../collateral-sources.js';
import { externalAccess } from '../../guest-agent/provisioning/external-access.js';
import { GuestSockets } from './guest-sockets.js';
import { openHostListener } from './host-listener.js';
import { type Log, SILENT } from '../../lib/log/log.js';
import { unexplainedWarning } from '../../attester/explained-evidence.js';
import { warnOfOldNode } from '../../http/listen/cleartext-http2.js';
import { auditTo } from '../../http/call-log.js';
import { readCompose, readSysConfig } from '../../guest-agent/provisioning/machine-files.js';
import { peerCredentials } from '../../daemon/peer-credentials.js';
import { checkStart } from './start-checks.js';
import { shutdownOf } from './shutdown.js';
import { siteServices } from '../../guest-agent/provisioning/site-services.js';
import { trustRoots } from '../../verifier/config/trust.js';
import { type KeyAttempts, untilKeysCome } from '../../guest-agent/provisioning/until-keys-come.js';
import { type AgentIdentity, identityFor } from '../../guest-agent/provisioning/agent-identity.js';
import { basicProcessMetrics } from '../../daemon/telemetry/process-metrics.js';
import { ServerMetrics } from '../../daemon/telemetry/server-metrics.js';

/** Replacements for real parts, for tests and other compositions. */
export interface AgentOverrides {
  readonly log?: Log;
  /** `process.env` of the process; device locations are read from it. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Metrics of the process itself. */
  readonly processMetrics?: () => readonly Metric[];
  /** Called when the agent has its keys, which can be long after `start`. */
  readonly onServing?: (listeners: AgentListeners) => void;
  readonly platform?: AgentPlatform;
  readonly verifier?: AttestationVerifier;
  /** Returns the keys, in place of the configured source. */
  readonly provision?: () => Promise<Provisioned>;
  /** Path of the event log written by the boot flow of dstack images. */
  readonly runtimeEventLog?: string;
  /** Socket of the Docker Engine, in place of the configured one. */
  readonly engineSocket?: string;
  /** Powers the machine off. */
  readonly powerOff?: () => Promise<void>;
  readonly build?: BuildVersion;
  /** Sockets that a service manager listens on, in place of the configured ones: dstack.sock, tappd.sock. */
  readonly sockets?: readonly (PassedSocket | null)[];
  /** Serve Tappd on dstack.sock too, for clients of a simulator that know one address. */
  readonly tappdBesideGuest?: boolean;
  /** Unix seconds. */
  readonly clock?: () => number;
  /** Milliseconds, monotonic. */
  readonly now?: () => number;
  readonly random?: (length: number) => Uint8Array;
}

export interface GuestAgentApp {
  /**
   * Resolves when calls are answered: all of them, or with NOT_READY while no KMS gives keys. The sockets of applications
   * are open before that. Rejects, with nothing left running, when the agent cannot start as it is configured.
   */
  start(): Promise<AgentListeners>;
  /** Lets calls in flight finish, for `graceMs` milliseconds at most. */
  stop(graceMs: number): Promise<void>;
  /** Rejects when the agent cannot go on after `start` has resolved: keys came that it must not use. */
  readonly ended: Promise<void>;
}

/** Milliseconds to wait for the first certificate before calls are answered without it. */
const DEMO_CERTIFICATE_WAIT_MS = 2_000;

/** Milliseconds to wait for the first token files. Containers start once the agent is ready, and may read them at once. */
const TOKEN_FILES_WAIT_MS = 10_000;

/** Milliseconds that calls wait for a starting agent: less than clients wait for an answer. */
const START_WAIT_MS = 20_000;

/** The Guest Agent process (spec/guest-agent.md section 1). */
export function createGuestAgentApp(config: AgentConfig, overrides: AgentOverrides = {}): GuestAgentApp {
  const log = overrides.log ?? SILENT;
  const shown = new Map<string, string>();
  const closing: (() => Promise<void>)[] = [];
  const stopping = new AbortController();
  let fail: (error: unknown) => void = () => undefined;
  const ended = new Promise<void>((_, reject) => (fail = reject));
  // Callers need not handle `ended`: an unhandled rejection would end the process.
  ended.catch(() => undefined);
  const build = overrides.build ?? buildVersion();
  const server = new ServerMetrics('agent', build);
  const common = {
    config,
    audit: server.counting(auditTo(log)),
    watchShares: server.watchShares,
    peerCredentials: peerCredentials(log),
    openVsock: (request, accepted) => listenOnVsock(loadNative(), request, accepted),
  } satisfies Partial<ListenerInputs>;
  const sockets = new GuestSockets({
    ...common,
    passed: overrides.sockets ?? [],
    build,
    tappdBesideGuest: overrides.tappdBesideGuest ?? false,
  });
  let external: Listener | null = null;
  let guestApi: Listener | null = null;
  const listeners = (): AgentListeners => ({
    internal: sockets.internal,
    internalV0: sockets.internalV0,
    external,
    guestApi,
    sockets: sockets.limited,
  });

  /** The open listeners by name. */
  const open = (): readonly (readonly [string, Listener])[] => {
    const { sockets: limited, ...single } = listeners();
    const named = [
      ...Object.entries(single),
      ...limited.map((listener, index) => [`sockets.${index}`, listener] as const),
    ];
    return named.flatMap(([name, listener]) => (listener === null ? [] : [[name, listener] as const]));
  };

  async function stop(graceMs: number): Promise<void> {
    stopping.abort();
    await Promise.all(open().map(([, listener]) => listener.stop(graceMs)));
    await Promise.all(closing.splice(0).map((end) => end()));
  }

  /** @param refuse answers calls with NOT_READY until the keys come */
  async function serve(refuse: (reason: unknown) => void): Promise<AgentIdentity> {
    await sockets.open();
    const onFailure = (error: unknown, pauseMs: number): void => {
      log.warn({ error: messageChain(error), pauseMs }, 'no keys yet: calls are answered with NOT_READY');
      refuse(error);
    };
    const attempts = { onFailure, signal: stopping.signal };
    const { services, sources, identity } = await prepare(config, log, overrides, attempts, closing, shown, server);
    await Promise.race([
      services.demoCertificate.request(),
      delay(DEMO_CERTIFICATE_WAIT_MS, undefined, { ref: false }),
    ]);
    const renewal = { clock: clockOf(overrides), recovery: () => sources.recovery(), log };
    external = await openExternalListener({ ...common, services, renewal, shown });
    guestApi = await openHostListener({ ...common, services, log });
    sockets.serve(services, identity);
    log.info({ listeners: Object.fromEntries(open().map(([name, { address }]) => [name, address])) }, 'serving');
    overrides.onServing?.(listeners());
    return identity;
  }

  return {
    ended,
    start: () =>
      new Promise((resolve, reject) => {
        const refuse = (reason: unknown): void => {
          clearTimeout(slow);
          sockets.refuse(reason);
          resolve(listeners());
        };
        const slow = setTimeout(() => refuse(new Error('it is starting')), START_WAIT_MS);
        serve(refuse)
          .then((identity) => {
            clearTimeout(slow);
            return Promise.race([identity.tried, delay(TOKEN_FILES_WAIT_MS, undefined, { ref: false })]);
          })
          .then(() => resolve(listeners()))
          .catch(async (error: unknown) => {
            if (!stopping.signal.aborted) await stop(0);
            reject(error);
            fail(error);
          })
          .finally(() => clearTimeout(slow));
      }),
    stop,
  };
}

/**
 * @param closing collects what must be closed in the end, also when this function throws
 * @param shown PEM of the certificates whose expiry is in the metrics
 */
async function prepare(
  config: AgentConfig,
  log: Log,
  overrides: AgentOverrides,
  attempts: KeyAttempts,
  closing: (() => Promise<void>)[],
  shown: Map<string, string>,
  server: ServerMetrics,
): Promise<{ services: AgentServices; sources: CollateralSources; identity: AgentIdentity }> {
  const { core } = config;
  warnOfOldNode(log);
  const clock = clockOf(overrides);
  const random = overrides.random ?? randomBytes;
  const compose = readCompose(config, (mistake) => log.warn({}, mistake));
  const sys = readSysConfig(config);
  const runtimeEventLog = overrides.runtimeEventLog ?? RUNTIME_EVENT_PATHS.log;
  const needsKeys = overrides.provision === undefined;
  // Its warnings are logged by the steps that they are about.
  const { refusals, pinMistake } = checkStart({ config, compose, sys, runtimeEventLog, needsKeys });
  if (refusals[0] !== undefined) throw refusals[0].error;
  if (pinMistake !== null) log.warn({}, `mistake in the configuration: ${pinMistake}`);
  const weaknesses = agentWeaknesses(config, compose);
  logWeaknesses(weaknesses, log);
  const now = overrides.now ?? ((): number => performance.now());
  const metrics = new QuoteMetrics();
  const chosen =
    overrides.platform ??
    (await choosePlatform({
      core,
      compose,
      vmConfig: sys.vmConfig,
      mrConfig: sys.mrConfig,
      clock,
      environment: overrides.environment ?? {},
    }));
  const warnUnexplained = unexplainedWarning(log);
  // Recorded evidence is used as it is, without the check for unexplained registers.
  const made = chosen.simulatorForm
    ? chosen.evidence
    : explainedEvidence(chosen.evidence, () => (metrics.unexplained.add(), warnUnexplained()));
  const evidence = queuedEvidence(made, new QuoteService({ ...core.evidenceQueue, now, metrics }));
  const gpuMetrics = new QuoteMetrics('dstack_gpu');
  const gpus = queuedGpus(chosen.gpus, new QuoteService({ ...core.evidenceQueue, now, metrics: gpuMetrics }));
  const platform = { ...chosen, evidence, gpus };
  for (const line of platform.banner) log.warn({}, line);
  const roots = trustRoots(core.rootCa, log, true);
  const site = siteServices(core, sys, log);
  if (core.proxy === null) logEnvironmentProxy(overrides.environment ?? {}, log);
  const openTransport = proxyRoute(core.proxy, overrides.environment ?? {});
  const sources = agentSources(core, site, platform.collateral, { roots, clock, log, openTransport });
  closing.push(() => sources.close());
  await sources.start();
  const verifier =
    overrides.verifier ??
    sources.time.guarding(
      createAttestationVerifier({
        roots,
        collateral: sources.collateral,
        certificates: sources.certificates,
        amdKdsUrl: site.amdKdsUrl,
        clock: sources.time.now,
      }),
    );
  const keyInputs = {
    config,
    compose,
    runtimeEventLog,
    sys,
    evidence,
    gpus,
    verifier,
    clock,
    random,
    log,
    openTransport,
  };
  const provisioned = await untilKeysCome(overrides.provision ?? (() => obtainKeys(keyInputs)), attempts);
  const measured = createMeasuredLog(evidence);
  if (platform.measuresProvisioning || provisioned.osImageHash !== null) {
    const { stack } = await evidence.attest(new Uint8Array(REPORT_DATA_LENGTH));
    await measureProvisioning(provisioned, measured, stack.runtimeEvents);
  }
  const engine = new ContainerEngine(overrides.engineSocket ?? core.dockerSocket, core.simulator.composeProject);
  closing.push(() => engine.close());
  attempts.signal.addEventListener('abort', () => engine.endLogs());
  const health = watchApplicationHealth(compose, { engine, clock, log });
  closing.push(health.close);
  const machine = linuxMachine({ dataDisks: core.dataDisks, environment: overrides.environment ?? {} });
  const identity = identityFor(provisioned.keys, keyInputs, shown);
  closing.push(() => identity.close());
  const keys = withEpochSearch(provisioned.keys, keyInputs, attempts.signal);
  const services = createAgentServices({
    getToken: identity.getToken,
    platform,
    keys,
    keysOfEpochs: keysOfEpochsFor(keys, keyInputs),
    compose,
    vmConfig: sys.vmConfig,
    log: measured,
    signer: certSignerFor(provisioned.keys, keyInputs),
    machine,
    containers: engine,
    shutDown: shutdownOf({
      hostApiUrl: sys.hostApiUrl,
      simulated: evidence.development && overrides.powerOff === undefined,
      powerOff: overrides.powerOff ?? machine.powerOff,
      log,
    }),
    machineName: evidence.development ? { vendor: '', product: '' } : await readMachineName(),
    build: overrides.build ?? buildVersion(),
    random,
    now,
    clock,
    metrics: {
      text: () =>
        metricsText([
          ...metrics.metrics(),
          ...gpuMetrics.metrics(),
          certificateEnds(shown),
          ...server.metrics(),
          weaknessGauge(weaknesses),
          ...basicProcessMetrics(),
          ...(overrides.processMetrics?.() ?? []),
        ]),
    },
    getHealth: health.current,
    access: externalAccess(config, sys, log),
    publicGpus: config.external?.gpuEvidence ?? false,
    onDemoCertificateError: (error) => log.warn({ error: messageChain(error) }, 'no demonstration certificate yet'),
  });
  // Nothing renews this CA while the agent runs. With a KMS, that signs instead.
  if (provisioned.keys.keyProvider.kind !== 'kms') shown.set('app-ca', provisioned.keys.caCert);
  return { services, sources, identity };
}

function clockOf({ clock }: AgentOverrides): () => number {
  return clock ?? ((): number => Date.now() / 1000);
}
