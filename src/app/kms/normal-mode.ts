import { type KmsDependencies, kmsService, readOnlyService } from '../../kms/handlers/kms.ts';
import { together, urls } from '../../http/served.ts';
import { listenTcp, type TcpPlace } from '../../http/listen/tcp.ts';
import { listenTls, type TlsListener } from '../../http/listen/tls.ts';
import { loadConnectLibrary } from '../../http/connect/handler.ts';
import { ONBOARDING_IS_OVER } from '../../http/hints/route-hints.ts';
import { REPLICA_HEADER } from '../../http/one-replica.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import { createBackup } from '../../kms/backup/create-backup.ts';
import { ReservedNames } from '../../kms/release/certificate-names.ts';
import { ownEndings } from '../../kms/health/kms-endings.ts';
import { endingMetrics } from '../../lib/x509/ending.ts';
import { EnvEncryptKeys } from '../../kms/release/env-encrypt-key.ts';
import { createMeta } from '../../kms/status/meta.ts';
import type { Epochs } from '../../kms/rotation/epochs.ts';
import { OwnVerdict } from '../../kms/self/own-verdict.ts';
import { backupsOnly, createSelfAuthorization } from '../../kms/self/self-authorization.ts';
import { SessionBindings } from '../../kms/admission/session-binding.ts';
import { createTempCa } from '../../kms/release/temp-ca.ts';
import type { Metric } from '../../lib/metrics/metric.ts';
import { appVersionHeader } from '../../lib/files/build-version.ts';
import { certificateEnds, CertificateRenewal, type ServingListener } from '../../http/listen/certificate-renewal.ts';
import { callerIdentification } from '../../http/caller/identify-caller.ts';
import type { AdminListeners } from './admin-listeners.ts';
import type { KmsAudit } from './audit.ts';
import { openEpochs } from './epochs.ts';
import { openFleetView, watchPeers } from './fleet-view.ts';
import type { KmsServices } from './services.ts';
import { watchServingKms } from '../../kms/status/checks.ts';
import type { Waiting } from '../../kms/epochs/await-root-epoch.ts';
import { REPORT_DATA_LENGTH } from '../../lib/crypto/report-data.ts';
import { startsQuickly } from '../../lib/config/quick-start.ts';
import { signsInJavaScript } from '../../lib/crypto/secp256k1-choice.ts';
import { assertOwnSimulatedKeys } from './own-simulated-keys.ts';
import { logIdentity } from './start-log.ts';
import { auditTo } from '../../http/call-log.ts';
import { KMS_MOUNTS, READ_ONLY_MOUNTS } from '../../kms/handlers/mounts.ts';
import { openidUrls } from '../../kms/handlers/openid-urls.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { pageUrls } from '../../http/rest/page-urls.ts';
import { kmsStatusUrl } from '../../kms/handlers/kms-status-url.ts';
import { workQueue } from '../../lib/async/work-queue.ts';
import { kmsExposition } from '../../kms/handlers/kms-exposition.ts';
import type { ServingKms } from '../../kms/handlers/admin.ts';
import { appIdOf, auditAndCount } from '../../kms/handlers/release-audit.ts';
import type { RequestHandler } from '../../http/connection.ts';
import { LateHandler } from '../../http/late-handler.ts';
import type { ServedRoots } from '../../kms/epochs/served-roots.ts';
import { acrossActivation } from '../../kms/handlers/across-activation.ts';
import { trustsSimulatedHardware } from '../../kms/config/trusted-hardware.ts';
import { readAdminTls } from '../../kms/config/admin-tls.ts';
import type { ShownRoots } from '../../kms/epochs/shown-roots.ts';
import type { ClientHello, TlsIdentity } from '../../http/caller/tls-session.ts';

/**
 * The pause after decoding a large body, as a multiple of the time it took. Reading the body before, judging it
 * afterwards and collecting the garbage take several times as long, and others need time too.
 */
const BODY_PAUSE = 31;

/** A KMS with keys loaded and certificates renewed: only opening the port can still fail. */
export interface ServingMode extends ServingKms {
  open(address: TcpPlace, admin: AdminListeners | null): Promise<ServingListener>;
}

/**
 * @throws KeyStoreError; PolicyError when the root keys were rotated, and the policy does not say which are current;
 *   EvidenceSourceError when the TLS certificate must be attested and cannot be
 */
export async function prepareServingMode(services: KmsServices, waiting: Waiting): Promise<ServingMode> {
  const { config, clock, log, sources, server } = services;
  const all = await services.store.load();
  if (signsInJavaScript())
    assertOwnSimulatedKeys(all.bootstrapInfo, await services.evidence.attest(new Uint8Array(REPORT_DATA_LENGTH)));
  const { epochs, first, audits } = await openEpochs(services, all, waiting, {
    serve,
    record: (act) => audit.log.appendSigned(act),
  });
  const { live, rotation, follower } = epochs;
  const handler = new LateHandler();
  const resume = acrossActivation();
  const shown = new Map<string, string>();
  let adminPort: TlsListener | null | undefined;
  const replaceIdentity = (next: TlsIdentity): void => adminPort?.replaceIdentity(next);
  let audit: KmsAudit = await audits.begin(first);
  const fleet = await openFleetView(services, epochs, (act) => audit.log.appendSigned(act));
  const verdict = new OwnVerdict({ ...services, ...services.rules, maxAgeSeconds: config.callerEvidenceMaxAgeSeconds });
  let decisions = { ...dependencies(services, first, epochs, audit, verdict), fleet };
  let tls: ShownRoots;
  const identityFor = (hello: ClientHello): TlsIdentity => tls.identityFor(hello);

  /** Gives new connections the certificates of these roots, and returns that of the admin listener. */
  function show(roots: ServedRoots): TlsIdentity {
    const { rootCa, tmpCa } = roots.keys;
    shown.set('rpc', roots.rpcCert).set('root-ca', rootCa.certificatePem).set('temp-ca', tmpCa.certificatePem);
    tls = epochs.shownRoots(roots);
    return tls.currentIdentity;
  }

  /** Builds the handler for a set of roots. Bound sessions stay bound. */
  async function serve(roots: ServedRoots): Promise<void> {
    if (roots.keyring.currentEpoch !== live.keyring.currentEpoch) {
      audit = await audits.begin(roots);
      void audit.alarms.look();
    }
    decisions = { ...dependencies(services, roots, epochs, audit, verdict), fleet, sessions: decisions.sessions };
    watchServingKms(services, { self: decisions.release.self, shown, earlierCert: all.rpcCert, audit: audit.log });
    handler.become(
      handlerOf(
        services,
        () => decisions,
        resume,
        () => [...endsOf(services, shown), ...audit.metrics(), ...follower.metrics(), ...fleet.metrics()],
      ),
    );
    replaceIdentity(show(roots));
    logIdentity(config, roots, log);
  }

  await serve(first);
  services.endings.start();
  return {
    rotation,
    fleet,
    decisions: () => decisions,
    audit: () => audits.administered(audit),
    createBackup: (peer) =>
      createBackup(peer, {
        ...services,
        ...decisions.release,
        rotation,
        fleet,
        backup: config.backup,
        audit: audit.log,
        served: epochs.served,
        domain: config.onboard.autoBootstrapDomain || (all.rpcDomain ?? ''),
      }),
    open: async (address, admin) => {
      services.verifier.start();
      if (!startsQuickly()) await loadConnectLibrary();
      const { peerShare, trustedProxies } = config.rpc;
      const callers = callerIdentification(services.verifier, {
        clock,
        maxAgeSeconds: config.callerEvidenceMaxAgeSeconds,
      });
      adminPort = await admin?.openWithKeys(tls.currentIdentity, callers);
      await openReadOnlyListener(services, identityFor, () => decisions);
      const newestRoot = live.keyring.at(live.keyring.epochs.length - 1);
      const options = { handler: handler.handle, limits: { peerShare }, trustedProxies, log, inTurn: workQueue() };
      const listener = await listenTls(address, tls.currentIdentity, {
        identityFor,
        ...options,
        ...callers,
        watchShares: server.watchShares,
        // An open Onboard page tells by this header whether the KMS on its port has the root that it has shown.
        adviceWithoutTls: { text: ONBOARDING_IS_OVER, headers: { 'Dstack-Root': hex(newestRoot.k256.publicKey) } },
      });
      // A root may have been activated while the ports were opening.
      replaceIdentity(tls.currentIdentity);
      epochs.start();
      watchPeers(services, epochs, fleet, () => audit.alarms);
      const makeIdentity = async (): Promise<TlsIdentity> => show(await live.renew());
      const renewal = { makeIdentity, clock, recovery: () => sources.recovery(), log };
      return new CertificateRenewal({ ...listener, replaceIdentity }, first.rpcCert, renewal).listener;
    },
  };
}

function handlerOf(
  services: KmsServices,
  decisions: () => KmsDependencies,
  resume: ReturnType<typeof acrossActivation>,
  more: () => readonly Metric[],
): RequestHandler {
  const { metricsEnabled, rpc, identity, siteName } = services.config;
  const text = metricsEnabled ? kmsExposition(() => [...metricsOf(services), ...more()], services.readiness) : null;
  const status = kmsStatusUrl({
    siteName,
    simulated: trustsSimulatedHardware(services.config),
    keyring: decisions().release.keyring,
    readiness: () => services.readiness.report(),
  });
  const page = [status, ...pageUrls('kms')];
  const openid = openidUrls(identity.issuer, () => decisions().release);
  const { releasing, ...served } = together(kmsService(decisions(), text), urls(openapiUrl('kms'), ...page, ...openid));
  return createRequestHandler({
    ...served,
    bindings: resume(served.bindings),
    listener: 'kms',
    prpc: KMS_MOUNTS,
    audit: auditAndCount(services.server.counting(auditTo(services.log)), releasing, services.releaseMetrics),
    watchShares: services.server.watchShares,
    appIdOf,
    limits: { peerShare: rpc.peerShare },
    inTurn: workQueue({ rest: BODY_PAUSE }),
    inAttestedTurn: workQueue({ rest: BODY_PAUSE }),
    headers: { 'X-App-Version': appVersionHeader(services.build), [REPLICA_HEADER]: services.replica },
    serving: async () => (await services.readiness.report()).ready,
  });
}

function dependencies(
  services: KmsServices,
  roots: ServedRoots,
  epochs: Epochs,
  audit: KmsAudit,
  verdict: OwnVerdict,
): Omit<KmsDependencies, 'fleet'> {
  const { config, evidence, verifier, policy, clock, random, readiness, handover } = services;
  const { names } = policy;
  const { keys, keyring, stored } = roots;
  const shown = epochs.shownRoots(roots);
  const authorizer = epochs.releasePolicy(roots);
  const rules = { ...services.rules, authorizer, clock, insecureKeysWithoutProof: config.insecureKeysWithoutProof };
  const forAnybody = epochs.publicPolicy(keyring);
  const full = createSelfAuthorization({ ...rules, forAnybody, verdict });
  const self = config.enforceSelfAuthorization ? full : backupsOnly(full, forAnybody);
  const domains = [config.onboard.autoBootstrapDomain, stored.rpcDomain ?? '', ...config.rpc.altNames];
  const shared = 'shareDomain' in config.evidence ? domains : [];
  // A relying party may trust the root CA for this host, and would take keys from whoever is certified for it.
  const issuerHost = hostOf(config.identity.issuer ?? '');
  const peers = [...config.join, ...config.audit.peers].map(hostOf);
  const reserved = new ReservedNames([
    ...[...domains, issuerHost, ...peers].filter((name) => !shared.includes(name)),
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
      registry: () => epochs.follower.registry,
      releases: audit.releases,
    },
    environment: new EnvEncryptKeys({ self, authorizer, keyring, recordsOf: epochs.recordsOf, clock }),
    exchange: epochs.exchange,
    shown,
    tempCa: createTempCa(roots, self, shown),
    meta: createMeta(keyring, stored.bootstrapInfo, authorizer, audit.positions, config.backup),
    sessions: new SessionBindings({
      evidence,
      verifier,
      appraisal: rules.appraisal,
      authorizer,
      required: config.requireSessionBinding,
      maxAgeSeconds: config.callerEvidenceMaxAgeSeconds,
      clock,
      random,
    }),
    served: epochs.served,
    servedLater: (shownRoot) => epochs.rotation.servedLater(shownRoot),
    readiness: () => readiness.report(),
  };
}

function endsOf({ endings, clock }: KmsServices, shown: ReadonlyMap<string, string>): readonly Metric[] {
  const all = [...ownEndings(shown), ...endings.ofVendors(), ...endings.ofServers(), ...endings.pins];
  return [certificateEnds(shown), ...endingMetrics(all, clock())];
}

function metricsOf(services: KmsServices): readonly Metric[] {
  return [
    ...services.releaseMetrics.metrics(),
    ...services.sources.metrics(),
    ...services.policy.metrics(),
    ...services.quoteMetrics.metrics(),
    ...services.processMetrics(),
    ...services.server.metrics(),
  ];
}

/** Opens the read-only listener, if there is one. */
async function openReadOnlyListener(
  { config, log, closeToo }: KmsServices,
  identityFor: (hello: ClientHello) => TlsIdentity,
  decisions: () => KmsDependencies,
): Promise<void> {
  if (config.readOnly === null) return;
  const { address: host, port, tls, trustedProxies } = config.readOnly;
  const served = together(
    readOnlyService(decisions),
    urls(...openidUrls(config.identity.issuer, () => decisions().release)),
  );
  const handler = createRequestHandler({
    ...served,
    listener: 'read-only',
    prpc: READ_ONLY_MOUNTS,
    audit: auditTo(log),
  });
  const options = { handler, trustedProxies, log, inTurn: workQueue() };
  const own = tls && tls !== 'rpc' ? { ...readAdminTls(tls, 'read-only'), askForCertificate: false } : null;
  const listener = await (tls
    ? listenTls({ host, port }, own, own === null ? { ...options, identityFor } : options)
    : listenTcp({ host, port }, options));
  closeToo(() => listener.stop(1_000));
}

function hostOf(url: string): string {
  return URL.parse(url)?.hostname.replace(/^\[|\]$/g, '') ?? '';
}
