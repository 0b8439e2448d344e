import { claim } from '../../attestation/event-log/boundary.js';
import type { Caller } from '../../caller/caller.js';
import { p256KeyToPem } from '../../crypto/p256-pem.js';
import { hex } from '../../encoding/hex.js';
import { messageChain } from '../../errors/base.js';
import { KeyStoreError } from '../../errors/key-store-error.js';
import { type KmsDependencies, kmsService } from '../../handlers/kms.js';
import { together, urls } from '../../handlers/rpcs.js';
import type { Audit } from '../../http/audit-record.js';
import type { TcpPlace } from '../../http/listen/tcp.js';
import { listenTls, type TlsIdentity, type TlsListener } from '../../http/listen/tls.js';
import { loadConnectLibrary } from '../../http/connect/library-door.js';
import { createRequestHandler } from '../../http/request-handler.js';
import { createBackup } from '../../kms/backup/create-backup.js';
import { ReservedNames } from '../../kms/certificate-names.js';
import { EnvEncryptKeys } from '../../kms/env-encrypt-key.js';
import type { StoredKeySet } from '../../kms/key-store.js';
import { Keyring, onlyCurrentKeys } from '../../kms/keyring.js';
import { loadEarlierRoots, loadRootKeys } from '../../kms/load-root-keys.js';
import { createMeta } from '../../kms/meta.js';
import { KmsMetrics } from '../../kms/metrics.js';
import { type RefreshedCertificates, refreshCertificates } from '../../kms/refresh-certificates.js';
import type { RootKeys } from '../../kms/root-keys.js';
import { type ServedKeySet, servedKeySet } from '../../kms/served-key-set.js';
import { createSelfAuthorization, rootCheckOnly } from '../../kms/self-authorization.js';
import { SessionBindings } from '../../kms/session-binding.js';
import { createTempCa } from '../../kms/temp-ca.js';
import type { Metric } from '../../metrics/metric.js';
import { appVersionHeader } from '../../files/build-version.js';
import { certificateEnds, CertificateRenewal, type ServingListener } from '../../ra-tls/certificate-renewal.js';
import { callerIdentification } from '../../caller/identify-caller.js';
import type { AdminListeners } from './admin-listeners.js';
import { type KmsAudit, startAudit } from './audit.js';
import type { KmsServices } from './services.js';
import { watchServingKms } from '../../kms/readiness/checks.js';
import { awaitRootEpoch, type Waiting } from '../../outbound/policy/await-root-epoch.js';
import { logIdentity } from './start-log.js';
import { reasonOf } from '../../log/log.js';
import { auditTo } from '../../http/call-log.js';
import { KMS_MOUNTS } from '../../handlers/mounts.js';
import { openapiUrl } from '../../handlers/plain/openapi-url.js';
import { pageUrls } from '../../handlers/plain/page-urls.js';
import { senderTurns } from '../../scheduling/sender-turns.js';
import { kmsExposition } from '../../telemetry/kms-exposition.js';

/**
 * The pause after decoding a large body, as a multiple of the time it took. Reading the body before, judging it
 * afterwards and collecting the garbage take several times as long, and others need time too.
 */
const BODY_PAUSE = 31;

/** A KMS with keys loaded and certificates renewed: only opening the port can still fail. */
export interface ServingLife {
  /** secp256k1, 33 bytes. */
  readonly rootPublicKey: Uint8Array;
  readonly createBackup: (peer: string) => Promise<string>;
  open(place: TcpPlace, admin: AdminListeners | null): Promise<ServingListener>;
}

/**
 * @param outdated called when later root keys than the served ones have become the current ones
 * @throws KeyStoreError; PolicyError when the root keys were rotated, and the policy does not say which are current;
 *   EvidenceSourceError when the TLS certificate must be attested and cannot be
 */
export async function prepareServingLife(
  services: KmsServices,
  waiting: Waiting,
  outdated: () => void,
): Promise<ServingLife> {
  const all = await services.store.load();
  const epoch = await awaitRootEpoch(services, all.earlierRoots.length, waiting);
  const keySet = servedKeySet(epoch, all, services.store);
  const { keys, rpcCert } = await freshCertificates(services, keySet);
  const roots = [...loadEarlierRoots(all), loadRootKeys(all)];
  // Those of the current epoch have a renewed certificate.
  const keyring = new Keyring(
    roots.map((root, at) => (at === epoch ? keys : root)),
    epoch,
  );
  logIdentity(services.config, { keys, rpcCert }, services.log);
  const shown = new Map([
    ['rpc', rpcCert],
    ['root-ca', keys.rootCa.certificatePem],
    ['temp-ca', keys.tmpCa.certificatePem],
  ]);
  const audit = await startAudit(services, keys, epoch);
  const metrics = services.config.metricsEnabled ? new KmsMetrics() : null;
  const { peerShare, trustedProxies } = services.config.rpc;
  const text =
    metrics && kmsExposition(() => [...metricsOf(services, metrics, shown), ...audit.metrics()], services.readiness);
  const decisions = dependencies(services, { keys, keyring, outdated, stored: keySet.stored, audit });
  watchServingKms(services, { self: decisions.release.self, shown, earlierCert: all.rpcCert, audit: audit.log });
  const { releasing, ...served } = together(kmsService(decisions, text), urls(openapiUrl('kms'), ...pageUrls('kms')));
  const handler = createRequestHandler({
    ...served,
    prpc: KMS_MOUNTS,
    audit: auditAndCount(services.server.counting(auditTo(services.log)), releasing, metrics),
    watchShares: services.server.watchShares,
    appIdOf,
    limits: { peerShare },
    inTurn: senderTurns(BODY_PAUSE),
    headers: { 'X-App-Version': appVersionHeader(services.build) },
    serving: async () => (await services.readiness.report()).ready,
  });
  const identity = identityOf(keys, rpcCert);
  const age = { clock: services.clock, maxAgeSeconds: services.config.callerEvidenceMaxAgeSeconds };
  return {
    rootPublicKey: keys.k256.publicKey,
    createBackup: (peer) =>
      createBackup(peer, { ...services, ...decisions.release, backup: services.config.backup, audit: audit.log }),
    open: async (place, admin) => {
      services.verifier.start();
      await loadConnectLibrary();
      const adminPort = await admin?.openWithKeys({ ...identity, askForCertificate: false });
      const listener = await listenTls(place, identity, {
        handler,
        limits: { peerShare },
        watchShares: services.server.watchShares,
        trustedProxies,
        log: services.log,
        inTurn: senderTurns(0),
        ...callerIdentification(services.verifier, age),
      });
      const replaceIdentity = (next: TlsIdentity): void =>
        [listener, adminPort].forEach((port) => port?.replaceIdentity(next));
      return services.config.attestRpcCert
        ? renewed({ ...listener, replaceIdentity }, shown, services, keySet)
        : listener;
    },
  };
}

function identityOf(keys: RootKeys, rpcCert: string): TlsIdentity {
  return { key: p256KeyToPem(keys.rpcKey), cert: rpcCert, askForCertificate: true };
}

/** Renews the listener's certificate while it serves. @param shown receives the renewed certificates */
function renewed(
  listener: TlsListener,
  shown: Map<string, string>,
  services: KmsServices,
  served: ServedKeySet,
): ServingListener {
  const { clock, log, sources } = services;
  const makeIdentity = async (): Promise<TlsIdentity> => {
    const fresh = await freshCertificates(services, served);
    shown.set('rpc', fresh.rpcCert).set('temp-ca', fresh.keys.tmpCa.certificatePem);
    return identityOf(fresh.keys, fresh.rpcCert);
  };
  return new CertificateRenewal(listener, shown.get('rpc') ?? '', {
    makeIdentity,
    clock,
    recovery: () => sources.recovery(),
    log,
  }).listener;
}

function dependencies(
  services: KmsServices,
  {
    keys,
    keyring,
    outdated,
    stored,
    audit,
  }: {
    readonly keys: RootKeys;
    readonly keyring: Keyring;
    readonly outdated: () => void;
    readonly stored: StoredKeySet;
    readonly audit: KmsAudit;
  },
): KmsDependencies {
  const { config, evidence, verifier, policy, clock, random, readiness, handover } = services;
  const { names } = policy;
  const authorizer = onlyCurrentKeys(policy.authorizer, keyring, outdated);
  const rules = { ...services.rules, authorizer };
  const self = config.enforceSelfAuthorization
    ? createSelfAuthorization({ evidence, verifier, ...rules })
    : rootCheckOnly(authorizer);
  const reserved = new ReservedNames([
    ...('shareDomain' in config.evidence ? [] : [config.onboard.autoBootstrapDomain, stored.rpcDomain ?? '']),
    ...config.rpc.altNames,
    ...config.reservedNames,
  ]);
  return {
    release: {
      self,
      rules,
      keyring,
      tmpCaKey: keys.tmpCaKey,
      handover,
      names,
      verifier,
      clock,
      reserved,
      random,
      trustDomain: services.trustDomain,
      releases: audit.releases,
    },
    environment: new EnvEncryptKeys({ self, authorizer, keyring, clock }),
    tempCa: createTempCa(keys, self),
    meta: createMeta(keys, stored.bootstrapInfo, authorizer, audit.positions, config.backup),
    sessions: new SessionBindings({
      evidence,
      verifier,
      appraisal: rules.appraisal,
      authorizer,
      ownSpki: keys.rpcKey.spki,
      required: config.requireSessionBinding,
      maxAgeSeconds: config.callerEvidenceMaxAgeSeconds,
      clock,
      random,
    }),
    readiness: () => readiness.report(),
  };
}

/**
 * Renews the certificates at start. If that fails, a KMS with `attest_rpc_cert` does not start; any other serves with
 * the stored ones (spec/kms.md section 9).
 */
async function freshCertificates(
  { config, evidence, clock, log }: KmsServices,
  { stored, store }: ServedKeySet,
): Promise<Pick<RefreshedCertificates, 'keys' | 'rpcCert'>> {
  const keys = loadRootKeys(stored);
  const domain = config.onboard.autoBootstrapDomain || stored.rpcDomain;
  try {
    if (domain === null || domain === '')
      throw new KeyStoreError(
        'STORE_MALFORMED',
        'rpc-domain is missing: write the name this KMS is reachable at into it',
      );
    const refreshed = await refreshCertificates(keys, {
      store,
      domain,
      altNames: config.rpc.altNames,
      evidence: config.attestRpcCert ? evidence : null,
      now: clock(),
    });
    for (const { file, error } of refreshed.unwritten)
      log.warn(
        { file, error: messageChain(error) },
        'a new certificate could not be written to the key directory; it is served from memory',
      );
    return refreshed;
  } catch (error) {
    if (config.attestRpcCert) throw error;
    log.warn({ error: messageChain(error) }, 'certificates could not be renewed; the stored ones are used on');
    return { keys, rpcCert: stored.rpcCert };
  }
}

/** @param shown PEM of the certificates in use */
function metricsOf(services: KmsServices, metrics: KmsMetrics, shown: ReadonlyMap<string, string>): readonly Metric[] {
  return [
    ...metrics.metrics(),
    ...services.sources.metrics(),
    ...services.policy.metrics(),
    certificateEnds(shown),
    ...services.quoteMetrics.metrics(),
    ...services.processMetrics(),
    ...services.server.metrics(),
  ];
}

/** @param releasing procedures that count as attestation requests */
function auditAndCount(audit: Audit, releasing: ReadonlySet<string>, metrics: KmsMetrics | null): Audit {
  if (metrics === null) return audit;
  return (record, error) => {
    if (releasing.has(record.procedure))
      metrics.count(record, error === null ? null : (reasonOf(error) ?? record.code));
    audit(record, error);
  };
}

/** Application id in the caller's evidence, lower-case hex; null without evidence. */
function appIdOf({ evidence }: Caller): string | null {
  if (evidence.status !== 'verified') return null;
  const { platform, attestation } = evidence.verified;
  // An SEV-SNP guest states it in the document bound by HOST_DATA; other platforms in the first runtime events.
  const appId =
    platform.kind === 'sev-snp' ? platform.mrConfig.appId : claim(attestation.stack.runtimeEvents, 'app-id');
  return hex(appId);
}
