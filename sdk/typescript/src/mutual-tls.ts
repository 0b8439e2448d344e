import { agentAddress } from './agent-address.ts';
import { DstackError } from './dstack-error.ts';
import { drain } from './graceful-stop.ts';
import { clientOptions, connector } from './mutual-tls-client.ts';
import { forLibraries } from './mutual-tls-libraries.ts';
import { secureServer } from './mutual-tls-server.ts';
import type { ForLibraries, Peer, Peers } from './mutual-tls-types.ts';
import type { HttpsAgent, TlsConnectOptions, TlsServer, TlsSocket } from './node-types.ts';
import { checkTimeout, readOptions } from './options.ts';
import { checkRuntime, publicPeer, readPeers } from './peer-check.ts';
import { connectionOf, PeerConnections } from './peer-connections.ts';
import { SvidSource } from './svid-source.ts';
import { workloadEndpoint } from './workload-api.ts';

export interface MutualTlsOptions {
  /** The agent's socket. Default: that of `SPIFFE_ENDPOINT_SOCKET`, else that of `DstackClient`, but a volume's socket comes first. */
  readonly endpoint?: string | undefined;
  /** Milliseconds to wait for the first certificate. Default: 30000. */
  readonly timeoutMs?: number | undefined;
  /** Hears that a renewal fails or is overdue, and that the certificate has expired. Default: a process warning. */
  readonly onError?: ((error: DstackError) => void) | undefined;
}

/** The identity of this application, which is renewed in the background. It keeps no process alive. */
export interface MutualTls extends ForLibraries {
  /** `spiffe://<trust domain>/app/<application id>`. */
  readonly spiffe_id: string;
  /** False while there is no valid certificate. Every connection is then refused, until the agent sends one. Also false once `shutdown` was called. */
  readonly ready: boolean;
  /** The end of the present certificate, or null while there is none. */
  readonly expires_at: Date | null;

  /**
   * Makes a server of `node:https`, `node:http2` or `node:tls` serve these applications only, and returns it. Make the
   * server without a key, and let it listen afterwards. It reports a refused client as `tlsClientError`.
   */
  secure<Server extends TlsServer>(server: Server, peers: Peers): Server;

  /**
   * Options with which `https.request`, `http2.connect` and connect-node's transports (as `nodeOptions`) reach these
   * applications only. The same peers give the same object, and share its connections.
   */
  clientOptions(peers: Peers): {
    readonly agent: HttpsAgent;
    /** Node calls it. */
    readonly createConnection: (authority: unknown) => TlsSocket;
  };

  /** `tls.connect` to one of these applications. It reads only the options about the address and the socket, and `ALPNProtocols`. */
  connect(options: TlsConnectOptions, peers: Peers): TlsSocket;

  /**
   * Who is at the other end, as in `peerOf(request.socket)`.
   * @throws DstackError for a socket whose peer was not checked
   */
  peerOf(socket: object): Peer;

  /**
   * Stops gracefully: the servers stop listening, open calls finish, and then `close` follows. A handler can still call peers.
   * @param options `timeoutMs` bounds the wait. Default: 10000.
   * @returns false if connections were still open after that time, and were cut
   */
  shutdown(options?: { readonly timeoutMs?: number | undefined }): Promise<boolean>;

  /** Ends the renewals, and cuts every connection at once. */
  close(): void;
}

const TIMEOUT_MS = 30_000;
const SHUTDOWN_MS = 10_000;

/**
 * Mutual TLS between applications, with the SPIFFE certificate (SVID) of this one. It needs Node.js, and the guest agent
 * and the KMS of dstack-node. Call it once in a process.
 * @throws DstackError if the agent gives no certificate
 */
export async function mutualTls(options: MutualTlsOptions = {}): Promise<MutualTls> {
  const { endpoint, timeoutMs = TIMEOUT_MS, onError = warn } = readMutualTlsOptions(options);
  checkRuntime('mutualTls');
  const connections = new PeerConnections();
  let spiffeId = '';
  const source: SvidSource = new SvidSource(endpoint, {
    onError,
    onChange() {
      spiffeId = source.svid?.spiffeId ?? spiffeId;
      connections.endUntrusted(source.svid);
    },
  });
  await source.start(timeoutMs);

  const clients = new Map<string, ReturnType<MutualTls['clientOptions']>>();
  return {
    ...forLibraries(source, connections),
    get spiffe_id() {
      return spiffeId;
    },
    get ready() {
      return source.svid !== null && connections.stopped.size === 0;
    },
    get expires_at() {
      const { svid } = source;
      return svid && new Date(svid.notAfter);
    },
    secure(server, peers) {
      secureServer(server, readPeers('secure(server, peers)', peers), source, connections);
      return server;
    },
    clientOptions(given) {
      const peers = readPeers('clientOptions(peers)', given);
      const name = [...peers].join();
      const client = clients.get(name) ?? clientOptions(connector(peers, source, connections));
      clients.set(name, client);
      return client;
    },
    connect: (place, peers) => connector(readPeers('connect(options, peers)', peers), source, connections)(place),
    peerOf,
    async shutdown(given = {}) {
      const { timeoutMs: waitMs } = readOptions('shutdown', given, ['timeoutMs']);
      checkTimeout(waitMs);
      const isDrained = await drain(connections, waitMs ?? SHUTDOWN_MS);
      source.close();
      connections.endHandshakes();
      return isDrained;
    },
    close: () => source.close(),
  };
}

function readMutualTlsOptions(given: MutualTlsOptions): MutualTlsOptions {
  const { endpoint, timeoutMs, onError } = readOptions('mutualTls', given, ['endpoint', 'timeoutMs', 'onError']);
  if (typeof (endpoint ?? '') !== 'string') throw new TypeError('mutualTls: endpoint must be the path of a socket');
  if (typeof (onError ?? warn) !== 'function') throw new TypeError('mutualTls: onError must be a function');
  checkTimeout(timeoutMs);
  const chosen = workloadEndpoint(endpoint);
  agentAddress(chosen);
  return { endpoint: chosen, timeoutMs: timeoutMs ?? undefined, onError: onError ?? undefined };
}

function warn({ message }: DstackError): void {
  process.emitWarning(message, { code: 'DSTACK_SVID_NOT_RENEWED' });
}

function peerOf(socket: object): Peer {
  const peer = connectionOf(socket)?.peer;
  if (peer !== undefined) return publicPeer(peer);
  throw new DstackError(
    'PEER_REFUSED',
    'this socket has no checked peer: pass request.socket of a server from secure, while the request is open',
  );
}
