import { randomBytes } from 'node:crypto';
import {
  type AttestationVerifier,
  createAttestationVerifier,
} from '../../attestation/evidence/attestation-verifier.ts';
import { explainedEvidence, unexplainedWarning } from '../../attester/explained-evidence.ts';
import { queuedGpus } from '../../attester/gpu/queued-gpus.ts';
import { orderedEvidence } from '../../attester/ordered-evidence.ts';
import { QuoteMetrics } from '../../attester/quote-metrics.ts';
import { QuoteService } from '../../attester/quote-service.ts';
import { attestingInTurn, queuedEvidence } from '../../attester/queued-evidence.ts';
import { RUNTIME_EVENT_PATHS } from '../../attester/runtime-events.ts';
import { agentWeakChoices } from '../../guest-agent/config/weak-choices.ts';
import { logWeakChoices } from '../../daemon/config/weak-choices.ts';
import type { AgentConfig } from '../../guest-agent/config/agent-config.ts';
import { messageChain } from '../../lib/errors/base.ts';
import { loggingEmptyNames } from '../../guest-agent/empty-name.ts';
import { createMeasuredLog } from '../../guest-agent/measured-log.ts';
import type { Provisioned } from '../../client/provision.ts';
import { endBoot } from '../../guest-agent/provisioning/end-boot.ts';
import { PROOF_KEY_FILE } from '../../guest-agent/provisioning/proof-key-file.ts';
import { type Metric, metricsText } from '../../lib/metrics/metric.ts';
import { ContainerEngine } from '../../guest-agent/machine/container-engine.ts';
import { linuxMachine } from '../../guest-agent/machine/linux-machine.ts';
import { logEnvironmentProxy, proxyRoute } from '../../http/client/route.ts';
import { healthLeftToImage, watchApplicationHealth } from '../../guest-agent/machine/application-health.ts';
import {
  certSignerFor,
  ifDeclaredFor,
  keysOfEpochsFor,
  obtainKeys,
} from '../../guest-agent/provisioning/agent-keys.ts';
import { withEpochSearch } from '../../guest-agent/provisioning/boot-epochs.ts';
import type { AgentPlatform } from './platform.ts';
import { untilAgentAnswers } from './beside-agent.ts';
import { choosePlatform } from './choose-platform.ts';
import { type AgentServices, createAgentServices, readMachineName } from './services.ts';
import { buildVersion, type BuildVersion } from '../../lib/files/build-version.ts';
import { certificateEnds } from '../../http/listen/certificate-renewal.ts';
import { type CollateralSources, createCollateralSources, givenSources } from '../collateral-sources.ts';
import { externalAccess } from '../../guest-agent/provisioning/external-access.ts';
import type { Log } from '../../lib/log/log.ts';
import { readCompose, readSysConfig } from '../../guest-agent/provisioning/machine-files.ts';
import { checkStart, unpinnedKmsWarning } from './start-checks.ts';
import { shutdownOf } from './shutdown.ts';
import { siteServices } from '../../guest-agent/provisioning/site-services.ts';
import { trustRoots } from '../../verifier/config/trust.ts';
import { type KeyAttempts, untilKeysCome } from '../../guest-agent/provisioning/until-keys-come.ts';
import { type AgentIdentity, identityFor } from '../../guest-agent/provisioning/agent-identity.ts';
import { AgentEndings, WATCHED_COLLATERAL } from '../../guest-agent/endings.ts';
import { basicProcessMetrics } from '../../daemon/telemetry/process-metrics.ts';
import type { ServerMetrics } from '../../daemon/telemetry/server-metrics.ts';

/** Replacements for the parts that the services are made of. */
export interface PartOverrides {
  /** `process.env` of the process; device locations are read from it. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Metrics of the process itself. */
  readonly processMetrics?: () => readonly Metric[];
  readonly platform?: AgentPlatform;
  readonly verifier?: AttestationVerifier;
  /** Returns the keys, in place of the configured source. */
  readonly provision?: () => Promise<Provisioned>;
  /** Path of the event log written by the boot flow of dstack images. */
  readonly runtimeEventLog?: string;
  /** Where the proof key outlives the agent. */
  readonly proofKeyFile?: string;
  /** Socket of the Docker Engine, in place of the configured one. */
  readonly engineSocket?: string;
  /** Powers the machine off. */
  readonly powerOff?: () => Promise<void>;
  readonly build?: BuildVersion;
  /** Unix seconds. */
  readonly clock?: () => number;
  /** Milliseconds, monotonic. */
  readonly now?: () => number;
  readonly random?: (length: number) => Uint8Array;
}

/**
 * Checks the configuration, waits for the keys and makes the services.
 * @param closing collects what must be closed in the end, also when this function throws
 * @param shown PEM of the certificates whose expiry is in the metrics
 */
export async function prepare(
  config: AgentConfig,
  log: Log,
  overrides: PartOverrides,
  attempts: KeyAttempts,
  closing: (() => Promise<void>)[],
  shown: Map<string, string>,
  server: ServerMetrics,
): Promise<{ services: AgentServices; sources: CollateralSources; identity: AgentIdentity }> {
  const { core } = config;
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
  logWeakChoices(agentWeakChoices(config), log);
  const unpinned = unpinnedKmsWarning(config, compose);
  if (unpinned !== null) log.warn({}, unpinned);
  const now = overrides.now ?? ((): number => performance.now());
  const metrics = new QuoteMetrics();
  const isInContainer = core.platform === 'agent';
  const { vmConfig, mrConfig } = sys;
  const wanted = { core, compose, vmConfig, mrConfig, clock, environment: overrides.environment ?? {} };
  const chosen =
    overrides.platform ?? (await (isInContainer ? untilAgentAnswers(wanted, attempts) : choosePlatform(wanted)));
  const warnUnexplained = unexplainedWarning(log);
  // Recorded evidence is used as it is, without the check for unexplained registers.
  const made = chosen.simulatorForm
    ? chosen.evidence
    : explainedEvidence(chosen.evidence, () => (metrics.unexplained.add(), warnUnexplained()));
  const queue = new QuoteService({ ...core.evidenceQueue, now, metrics });
  const ordered = orderedEvidence(made);
  const evidence = queuedEvidence(ordered, queue);
  const gpuMetrics = new QuoteMetrics('dstack_gpu');
  const gpus = queuedGpus(chosen.gpus, new QuoteService({ ...core.evidenceQueue, now, metrics: gpuMetrics }));
  const platform = { ...chosen, evidence, gpus };
  for (const line of platform.banner) log.warn({}, line);
  const roots = trustRoots(core.rootCa, log, true);
  const site = siteServices(core, sys, log);
  if (core.proxy === null) logEnvironmentProxy(overrides.environment ?? {}, log);
  const openTransport = proxyRoute(core.proxy, overrides.environment ?? {});
  const context = { roots, clock, log, openTransport, watched: WATCHED_COLLATERAL };
  // All machines of the development platform share its collateral, so it needs neither a file nor the network.
  const sources =
    platform.collateral !== null && core.collateralFile === null
      ? givenSources(platform.collateral, context)
      : createCollateralSources({ ...core, pccsUrls: site.pccsUrls }, context);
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
    // A simulated machine boots with each start of its agent.
    proofKeyFile:
      overrides.proofKeyFile ?? (evidence.development || evidence.emitEvent === null ? null : PROOF_KEY_FILE),
    sys,
    evidence,
    gpus,
    verifier,
    clock,
    random,
    log,
    openTransport,
  };
  // Only the call for the keys gets evidence that is not marked as ordered.
  const booting = { ...keyInputs, evidence: queuedEvidence(made, queue) };
  const provisioned = await untilKeysCome(overrides.provision ?? (() => obtainKeys(booting)), attempts);
  await untilKeysCome(async () => platform.checkKeys?.(provisioned.keys), attempts);
  const measured = createMeasuredLog(evidence);
  await endBoot(provisioned, measured, { ...keyInputs, measuresProvisioning: platform.measuresProvisioning });
  const keys = withEpochSearch(provisioned.keys, keyInputs, attempts.signal);
  const engine = new ContainerEngine(overrides.engineSocket ?? core.dockerSocket, core.simulator.composeProject);
  closing.push(() => engine.close());
  attempts.signal.addEventListener('abort', () => engine.endLogs());
  const health = isInContainer ? healthLeftToImage(compose) : watchApplicationHealth(compose, { engine, clock, log });
  closing.push(health.close);
  const machine = linuxMachine(core.dataDisks, overrides.environment?.['PATH']);
  const identity = identityFor(keys, keyInputs, shown);
  closing.push(() => identity.close());
  const endings = new AgentEndings({ keys: provisioned.keys, sources, identity, clock, log });
  closing.push(async () => endings.close());
  const services = createAgentServices({
    identity,
    platform,
    attestInTurn: attestingInTurn(ordered, queue),
    keys,
    keysOfEpochs: keysOfEpochsFor(keys, keyInputs),
    giveKey: loggingEmptyNames(ifDeclaredFor(keys, keyInputs), log),
    // A container sees neither the other containers nor the machine's disks.
    compose: isInContainer ? { ...compose, publicLogs: false, publicSysinfo: false } : compose,
    vmConfig,
    log: measured,
    signer: certSignerFor(keys, keyInputs),
    machine,
    containers: engine,
    isUpstream: core.simulator.upstreamRelease !== null,
    shutDown: shutdownOf({
      hostApiUrl: sys.hostApiUrl,
      simulated: evidence.development && overrides.powerOff === undefined,
      powerOff: overrides.powerOff ?? machine.powerOff,
      log,
    }),
    machineName: evidence.development ? { cloudVendor: '', cloudProduct: '' } : await readMachineName(),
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
          ...endings.metrics(),
          ...server.metrics(),
          ...basicProcessMetrics(),
          ...(overrides.processMetrics?.() ?? []),
        ]),
    },
    getHealth: health.current,
    getConcerns: () => endings.concerns(),
    access: externalAccess(config, sys, log),
    publicGpus: config.external?.gpuEvidence ?? false,
    onDemoCertificateError: (error) => log.warn({ error: messageChain(error) }, 'no demonstration certificate yet'),
  });
  // Nothing renews this CA while the agent runs. With a KMS, that signs instead.
  if (provisioned.keys.keyProvider.kind !== 'kms') shown.set('app-ca', provisioned.keys.caCert);
  endings.start();
  return { services, sources, identity };
}

export function clockOf({ clock }: PartOverrides): () => number {
  return clock ?? ((): number => Date.now() / 1000);
}
