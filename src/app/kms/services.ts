import { randomBytes } from 'node:crypto';
import type { CollateralGetter } from '../../attestation/collateral.ts';
import { QuoteMetrics } from '../../attester/quote-metrics.ts';
import { QuoteService } from '../../attester/quote-service.ts';
import type { TrustRoots } from '../../attestation/trust-roots.ts';
import type { ConfigNews } from '../../lib/config/config-files.ts';
import type { KmsConfig } from '../../kms/config/kms-config.ts';
import { unwritableFolders } from '../../kms/config/unwritable-folders.ts';
import { assertNotDebugged } from '../../verifier/config/debugging.ts';
import type { AdmissionRules } from '../../kms/admission/admit.ts';
import { KmsEndings, watchedCollateral } from '../../kms/health/kms-endings.ts';
import { Handover } from '../../kms/release/handover.ts';
import type { KeyStore } from '../../kms/keys/key-store.ts';
import type { OwnEvidence } from '../../kms/self/own-evidence.ts';
import type { RefusalList } from '../../kms/status/refusal-list.ts';
import { releaseGatesOf } from '../../kms/authorization/release-gate.ts';
import { TcbForecast } from '../../kms/health/tcb-forecast.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { buildVersion, type BuildVersion } from '../../lib/files/build-version.ts';
import { createCollateralSources, type CollateralSources, givenSources } from '../collateral-sources.ts';
import { chooseKmsEvidence, queuedOwnEvidence, warningOfOwnGate } from './evidence.ts';
import { openKeyStore } from '../../kms/store/open-key-store.ts';
import { createKmsPolicy, type KmsPolicy } from '../../kms/policy/kms-policy.ts';
import { createRefusals } from '../../kms/status/report-refusals.ts';
import { logSettings } from './start-log.ts';
import { type Log, type RecordLog, SILENT } from '../../lib/log/log.ts';
import { createThreadedVerifier, type ThreadedVerifier } from '../../verifier/pool/threaded-verifier.ts';
import { logEnvironmentProxy } from '../../http/client/route.ts';
import { SYSTEM_TIMING, type Timing } from '../../lib/async/timing.ts';
import { Readiness } from '../../kms/health/readiness.ts';
import { trustRoots } from '../../verifier/config/trust.ts';
import { TrustDomain } from '../../kms/identity/trust-domain.ts';
import { observedPolicy } from '../../kms/policy/observed-policy.ts';
import { ServerMetrics } from '../../daemon/telemetry/server-metrics.ts';
import { KmsMetrics } from '../../kms/status/metrics.ts';
import type { KeySource } from '../../kms/roots/key-source.ts';
import { createKmsKeySource } from '../../kms/roots/kms-key-source.ts';
import type { ListenAddress } from '../../http/listen/listener.ts';
import type { Settings } from '../../kms/replicas/settings-digest.ts';
import { sharedSettings } from '../../kms/replicas/shared-settings.ts';

/** Replacements for real parts, for tests and other compositions. */
export interface KmsOverrides {
  readonly log?: Log;
  /** Takes the audit records of a KMS without a disk for them. */
  readonly records?: RecordLog;
  /** `process.env` of the process; device locations are read from it. */
  readonly environment?: Readonly<Record<string, string | undefined>>;
  /** Metrics of the process itself. */
  readonly processMetrics?: () => readonly Metric[];
  /** Called when the port opens, once for each life. */
  readonly onListening?: (life: 'onboarding' | 'serving', address: ListenAddress) => void;
  readonly build?: BuildVersion;
  /** Reads the configuration of the process again; without it, `reload` reads the policy files only. */
  readonly reloadConfig?: () => ConfigNews;
  /** The keys of the configuration that have changed since the start. Logs nothing. */
  readonly needRestart?: () => readonly string[];
  /** Unix seconds. */
  readonly clock?: () => number;
  readonly random?: (length: number) => Uint8Array;
  /** For the wait for the policy service at start. */
  readonly timing?: Timing;
  /** For the timers of rotation. */
  readonly rotationTiming?: Timing;
  readonly keyStore?: KeyStore;
  /** Milliseconds to wait for another process to release the key directory. */
  readonly keyDirectoryWaitMs?: number;
  readonly evidence?: OwnEvidence;
  readonly roots?: TrustRoots;
  readonly collateral?: CollateralGetter;
}

/** The parts that both lives of the KMS use. */
export interface KmsServices {
  readonly config: KmsConfig;
  /** The part of `config` that replicas compare. */
  readonly settings: Settings;
  readonly needRestart: () => readonly string[];
  readonly log: Log;
  readonly records: RecordLog;
  readonly build: BuildVersion;
  /** The id of this process, hex. */
  readonly replica: string;
  readonly clock: () => number;
  readonly random: (length: number) => Uint8Array;
  readonly rotationTiming: Timing;
  readonly store: KeyStore;
  readonly evidence: OwnEvidence;
  /** Sources of the verifier; started by the KMS process. */
  readonly sources: CollateralSources;
  readonly server: ServerMetrics;
  readonly quoteMetrics: QuoteMetrics;
  readonly processMetrics: () => readonly Metric[];
  readonly verifier: ThreadedVerifier;
  readonly policy: KmsPolicy;
  readonly rules: AdmissionRules;
  readonly refusals: RefusalList;
  readonly forecast: TcbForecast;
  readonly endings: KmsEndings;
  readonly close: () => Promise<void>;
  /** Adds something for `close` to close. */
  readonly closeToo: (close: () => Promise<void>) => void;
  /** The checks behind `/ready`; every part adds its own. */
  readonly readiness: Readiness;
  /** Product lines whose last machine was refused for lack of AMD's revocation list. */
  readonly withoutAmdList: ReadonlySet<string>;
  readonly trustDomain: TrustDomain;
  readonly handover: Handover;
  readonly keySource: KeySource;
  readonly releaseMetrics: KmsMetrics;
}

/** @throws ConfigError, CollateralError, EvidenceSourceError when a configured file or device is not available */
export async function createKmsServices(config: KmsConfig, overrides: KmsOverrides): Promise<KmsServices> {
  const log = overrides.log ?? SILENT;
  const clock = overrides.clock ?? ((): number => Date.now() / 1000);
  const build = overrides.build ?? buildVersion();
  const environment = overrides.environment ?? {};
  assertNotDebugged(config.attestation.rootCa, process);
  logSettings(config, log);
  for (const { setting, folder, problem } of await unwritableFolders(config))
    log.error({ directory: folder }, `${setting}: ${problem}`);
  logEnvironmentProxy(environment, log);
  const servesRealMachines = config.authApi.type !== 'dev';
  const roots = overrides.roots ?? trustRoots(config.attestation.rootCa, log, servesRealMachines);
  const sources =
    overrides.collateral === undefined
      ? createCollateralSources(config.attestation, {
          roots,
          clock,
          log,
          peerShare: config.rpc.peerShare,
          watched: watchedCollateral(config),
        })
      : givenSources(overrides.collateral, { clock, log });
  const pool = createThreadedVerifier({
    roots,
    collateral: sources.collateral,
    certificates: sources.certificates,
    amdKdsUrl: config.attestation.amdKdsUrl,
    clock: sources.time.now,
  });
  const verifier = { ...sources.time.guarding(pool), start: () => pool.start(), close: () => pool.close() };
  const evidence = overrides.evidence ?? (await chooseKmsEvidence(config.evidence, { clock, environment, log }));
  const quoteMetrics = new QuoteMetrics();
  const policy = observedPolicy(createKmsPolicy(config, build.version, log));
  const forecast = new TcbForecast({
    early: sources.early,
    root: roots.tdx,
    appraisal: config.appraisal,
    clock: sources.time.now,
    log,
  });
  const endings = new KmsEndings(config, sources, clock);
  const withoutAmdList = new Set<string>();
  const rules: AdmissionRules = {
    authorizer: policy.authorizer,
    appraisal: config.appraisal,
    images: policy.images,
    ...releaseGatesOf(config),
    requireSnpRevocationList: !config.attestation.insecureSkipAmdRevocation,
    amdListSeen: (product, isCurrent) => void withoutAmdList[isCurrent ? 'delete' : 'add'](product),
    acceptedUnchecked: ({ appId, osImageHash }, unchecked) =>
      log.warn({ appId, osImageHash, unchecked }, 'accepted without a check, as core.image allows for this image'),
  };
  const { list: refusals, refused } = createRefusals(rules, { log, clock });
  const accepted: AdmissionRules['accepted'] = (verified, as, info) => {
    policy.seenImages.add(info);
    forecast.observe(verified, as);
    endings.machines.observe(verified, info);
  };
  const store = openKeyStore(config, {
    keyStore: overrides.keyStore,
    waitMs: overrides.keyDirectoryWaitMs,
    clock,
    log,
  });
  const random = overrides.random ?? randomBytes;
  const quotes = new QuoteService({ ...config.evidenceQueue, now: () => performance.now(), metrics: quoteMetrics });
  const queued = queuedOwnEvidence(warningOfOwnGate(evidence, config, log), quotes);
  const more: (() => Promise<void>)[] = [];
  return {
    config,
    settings: sharedSettings(config),
    needRestart: overrides.needRestart ?? (() => []),
    log,
    records: overrides.records ?? log,
    build,
    replica: randomBytes(16).toString('hex'),
    clock,
    random,
    rotationTiming: overrides.rotationTiming ?? SYSTEM_TIMING,
    store,
    evidence: queued,
    server: new ServerMetrics('kms', build),
    quoteMetrics,
    processMetrics: overrides.processMetrics ?? (() => []),
    sources: {
      ...sources,
      metrics: () => [...sources.metrics(), ...forecast.metrics()],
    },
    close: async () => {
      policy.close();
      forecast.close();
      endings.close();
      // In turn: an activation in progress adds its audit log to the list.
      for (const close of more) await close();
      await Promise.all([verifier.close(), sources.close(), store.close()]);
    },
    closeToo: (close) => void more.push(close),
    verifier,
    policy,
    rules: { ...rules, refused, accepted },
    refusals,
    forecast,
    endings,
    readiness: new Readiness(),
    withoutAmdList,
    trustDomain: new TrustDomain(config.identity),
    handover: new Handover(config.handover, () => performance.now(), config.publicHandover),
    keySource: createKmsKeySource({ ...config, evidence: queued, verifier, clock, random }),
    releaseMetrics: new KmsMetrics(),
  };
}
