import { Agent } from 'node:https';
import { isIP, Socket } from 'node:net';
import { connect, type ConnectionOptions, TLSSocket } from 'node:tls';
import { markRefusedStreams, reportCuts, retryable } from './connection-cuts.ts';
import { checkPeer, type Peers, refusal } from './peer-check.ts';
import { connectionOf, isExpiring, type PeerConnections, stopping } from './peer-connections.ts';
import type { SvidSource } from './svid-source.ts';

/** Milliseconds for which an idle connection is kept, as by Node's global agent. */
const IDLE_MS = 5_000;

/**
 * The caller's options that count. Others could change whom a connection trusts: Node does not check the server of a
 * resumed session, or of one with a pre-shared key.
 */
const TRANSPORT_OPTIONS = new Set([
  'host',
  'port',
  'path',
  'socket',
  'servername',
  'ALPNProtocols',
  'lookup',
  'family',
  'hints',
  'autoSelectFamily',
  'autoSelectFamilyAttemptTimeout',
  'localAddress',
  'localPort',
  'timeout',
  'signal',
  'noDelay',
  'keepAlive',
  'keepAliveInitialDelay',
  'allowHalfOpen',
  'highWaterMark',
]);

export type Connect = (options: ConnectionOptions, onRetired?: () => void) => TLSSocket;

interface ClientOptions {
  readonly agent: Agent;
  readonly createConnection: (authority: unknown) => TLSSocket;
}

/** `tls.connect` with the newest SVID, to these peers only. No option of the caller changes whom it trusts. */
export function connector(peers: Peers, source: SvidSource, connections: PeerConnections): Connect {
  return (options, onRetired) => {
    const own = source.svid;
    if (own === null) return failing(retryable(source.noSvid()));
    if (connections.stopped.has('client')) return failing(retryable(stopping()));
    const { host = '' } = options;
    const socket: TLSSocket = connect({
      // A gateway finds the machine by this name. It has no part in the check.
      ...(host === '' || isIP(host) ? {} : { servername: host }),
      ...transportOptions(options),
      secureContext: own.context,
      // Without it, NODE_TLS_REJECT_UNAUTHORIZED=0 would let a refused server pass.
      rejectUnauthorized: true,
      checkServerIdentity(_host, { raw }) {
        const newest = source.svid;
        if (newest === null) return retryable(source.noSvid());
        const peer = checkPeer(raw, peers, newest);
        if (!('appId' in peer)) return peer;
        connections.add(socket, { side: 'client', peer, own, onRetired });
        return undefined;
      },
    });
    connections.begin(socket, 'client');
    // In TLS 1.3 a server refuses after the client's handshake, and before it sends anything.
    reportCuts(
      socket,
      () => connectionOf(socket)?.isRetired === false && socket.bytesRead === 0,
      () => isExpiring(socket),
    );
    return socket.once('secureConnect', () => markRefusedStreams(socket));
  };
}

/** Node's clients expect an event. It waits for the event loop, or a caller who retries at once would starve the renewal. */
function failing(error: Error): TLSSocket {
  const socket = new TLSSocket(new Socket());
  setImmediate(() => socket.destroy(error));
  return socket;
}

function transportOptions(options: ConnectionOptions): ConnectionOptions {
  return Object.fromEntries(Object.entries(options).filter(([name]) => TRANSPORT_OPTIONS.has(name)));
}

/** `https.request` reads `agent`, and `http2.connect` reads `createConnection`. */
export function clientOptions(connectToPeer: Connect): ClientOptions {
  return Object.freeze({
    agent: agentOf(connectToPeer),
    createConnection(authority: unknown, options?: unknown): TLSSocket {
      const { hostname, port, origin } = authority as URL;
      // A request whose agent was taken away calls this too, but with no URL.
      if (origin === undefined) throw misplaced();
      return connectToPeer({
        ...(options as ConnectionOptions),
        host: hostname.replace(/^\[|\]$/g, ''),
        port: Number(port || 443),
        ALPNProtocols: ['h2'],
      });
    },
    // A client that reads neither would trust the system's CAs. With these it connects to nobody.
    rejectUnauthorized: true,
    checkServerIdentity: misplaced,
    // An agent keeps the connections of this value apart from those that it has made for other callers.
    sessionIdContext: 'dstack',
  });
}

const misplaced = (): Error =>
  refusal(
    'this client does not use the agent of clientOptions, so it cannot check its peer. ' +
      'Pass those options unchanged to https.request or http2.connect, and use connect for other protocols',
  );

/** Its pool has connections to these peers only. */
function agentOf(connectToPeer: Connect): Agent {
  // Node reuses no connection for a request that has a checkServerIdentity, unless the agent has one too.
  const agent = new Agent({ keepAlive: true, timeout: IDLE_MS, checkServerIdentity: misplaced });
  const keepSocketAlive = agent.keepSocketAlive.bind(agent);
  agent.keepSocketAlive = (socket) => !connectionOf(socket)?.isRetired && keepSocketAlive(socket);
  agent.createConnection = (options) => {
    const socket: TLSSocket = connectToPeer(options as ConnectionOptions, () => {
      const isIdle = Object.values(agent.freeSockets).some((idle) => idle?.includes(socket));
      // Without the event, the agent could give the socket to a request before it hears that it has closed.
      if (isIdle) socket.destroy().emit('agentRemove');
    });
    return socket;
  };
  return agent;
}
