import type { WatchShares } from '../../http/caller/shares.ts';
import type { AgentConfig, ExternalListener } from '../../guest-agent/config/agent-config.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import { together, urls } from '../../http/served.ts';
import { asUpstream } from '../../guest-agent/handlers/upstream-api.ts';
import { workerService } from '../../guest-agent/handlers/worker.ts';
import { scopesNeeded } from '../../guest-agent/handlers/worker-scopes.ts';
import { workerV1Service } from '../../guest-agent/handlers/worker-v1.ts';
import type { Audit } from '../../http/audit-record.ts';
import type { HandlerOptions } from '../../http/handler-options.ts';
import type { Listener, ListenOptions } from '../../http/listen/listener.ts';
import type { TcpPlace } from '../../http/listen/tcp.ts';
import { listenTls } from '../../http/listen/tls.ts';
import { createRequestHandler } from '../../http/request-handler.ts';
import type { AgentServices } from './services.ts';
import { appVersionHeader } from '../../lib/files/build-version.ts';
import { CertificateRenewal, type CertificateRenewalOptions } from '../../http/listen/certificate-renewal.ts';
import { listenCleartext, needed, type Transports } from './listen-cleartext.ts';
import { workerMounts } from '../../guest-agent/handlers/mounts.ts';
import { hasTdx } from '../../guest-agent/quote.ts';
import { forVisitors } from '../../guest-agent/requester.ts';
import { openapiUrl } from '../../http/rest/openapi-url.ts';
import { pageUrls } from '../../http/rest/page-urls.ts';
import type { TlsIdentity } from '../../http/caller/tls-session.ts';

export interface ListenerInputs extends Transports {
  readonly config: AgentConfig;
  readonly services: AgentServices;
  readonly audit: Audit;
  readonly watchShares: WatchShares;
  /** Options for renewing the certificate of the external listener. */
  readonly renewal: Omit<CertificateRenewalOptions, 'makeIdentity'>;
  /** Receives the PEM certificate each listener presents. */
  readonly shown: Map<string, string>;
}

/** The listeners of the agent by their configuration names; null for those that are not open. */
export interface AgentListeners {
  readonly internal: Listener | null;
  readonly internalV0: Listener | null;
  readonly external: Listener | null;
  readonly guestApi: Listener | null;
  /** Sockets of applications that serve some methods only, in the order of the configuration. */
  readonly sockets: readonly Listener[];
}

/**
 * Opens the listener for the world outside of the machine, if it is switched on.
 * @throws ConfigError for an address without the port it needs, or one that cannot have HTTPS; ListenError; the
 *   system's error
 */
export async function openExternalListener(inputs: ListenerInputs): Promise<Listener | null> {
  const { config, renewal, watchShares } = inputs;
  const { external } = config;
  if (external === null) return null;
  const { address, port, peerShare, trustedProxies } = external;
  const limits = { peerShare, keepAliveTimeout: Math.round(config.keepAlive * 1000) };
  const { upstreamRelease } = config.core.simulator;
  const handler = createRequestHandler(asUpstream(upstreamRelease, { ...workerHandler(inputs), limits, watchShares }));
  const options = { handler, limits, watchShares, trustedProxies, log: renewal.log };
  // Upstream's agent speaks no TLS.
  if (external.tls === 'off' || upstreamRelease !== null) return listenCleartext(external, options, inputs);
  if (address.kind !== 'tcp')
    throw new ConfigError('CONFIG_INVALID', `a ${address.kind} address cannot be served with tls = "ra-tls"`);
  const makeIdentity = (): Promise<TlsIdentity> => freshIdentity(external, inputs);
  return listenBoth({ host: address.host, port: needed(port, address.host) }, options, { ...renewal, makeIdentity });
}

function workerHandler({ config, services, audit }: ListenerInputs): HandlerOptions {
  const { worker, workerV1, scopeGrants: granted } = services;
  const served = together(
    workerService(worker),
    workerV1Service(workerV1),
    urls(openapiUrl('worker'), ...services.publicUrls, ...pageUrls('agent')),
  );
  const mounts = workerMounts({ hasTdx: hasTdx(services.guestAgent.evidence) });
  return {
    ...served,
    listener: 'worker',
    prpc: mounts,
    ...(granted === null ? {} : { scopes: { granted, needed: scopesNeeded(served, mounts) } }),
    audit,
    headers: { Server: config.ident, 'X-App-Version': appVersionHeader(worker.build) },
  };
}

/** Makes a fresh RA-TLS server certificate of the application. */
async function freshIdentity(
  { tlsAltNames }: ExternalListener,
  { services, shown }: ListenerInputs,
): Promise<TlsIdentity> {
  const wanted = {
    subject: tlsAltNames[0] ?? 'dstack guest agent',
    altNames: tlsAltNames,
    serverAuth: true,
    clientAuth: false,
    embedQuote: true,
    embedAppInfo: false,
    notBefore: null,
    notAfter: null,
  };
  const { key, certificateChain } = await services.ownTlsKeys.fresh(wanted, forVisitors('public certificate'));
  const cert = certificateChain.join('');
  shown.set('external', cert);
  return { key, cert, askForCertificate: false };
}

/** HTTP and HTTPS on one port. The certificate is made when the first client wants it: it costs evidence. */
async function listenBoth(
  place: TcpPlace,
  options: ListenOptions,
  renewal: CertificateRenewalOptions,
): Promise<Listener> {
  let certificate: CertificateRenewal | null = null;
  const inTurn = (_peer: string, handshake: () => void): void =>
    void Promise.resolve(certificate?.ready()).then(handshake);
  const listener = await listenTls(place, null, { ...options, plainHttp: true, inTurn });
  certificate = new CertificateRenewal(listener, null, renewal);
  return certificate.listener;
}
