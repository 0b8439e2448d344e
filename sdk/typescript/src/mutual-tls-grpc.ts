// @grpc/grpc-js gets sockets whose peers are checked already. The application passes the module, so the SDK need not depend on it.
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Connect } from './mutual-tls-client.ts';
import type { Peer } from './mutual-tls-types.ts';
import { publicPeer, refusal } from './peer-check.ts';
import { connectionOf } from './peer-connections.ts';
import { watchGrpcCalls } from './slow-readers.ts';
import { sessionOn } from './socket-internals.ts';

/** What is used of the module. */
interface Grpc {
  readonly ChannelCredentials: new () => object;
  readonly CallCredentials: { createEmpty(): object };
  readonly ServerCredentials: { createInsecure(): object };
}

interface GrpcServer {
  createConnectionInjector(credentials: object): { injectConnection(socket: Socket): void };
  tryShutdown(...values: unknown[]): void;
  forceShutdown(...values: unknown[]): void;
}

type ChannelOptions = Readonly<Record<string, unknown>>;

/** The checked socket of each certificate that a call has shown. */
const sockets = new WeakMap<object, TLSSocket>();

/**
 * The methods with an underscore are those that grpc-js asks of every kind of credentials. The class has no other way to
 * connect, so a release that asks for different ones connects to nobody.
 * @throws TypeError
 */
export function grpcCredentials(grpc: object, connectToPeer: Connect): object {
  if (!('_createSecureConnector' in Object(Object(grpc).ChannelCredentials?.createInsecure?.())))
    throw unsupported('grpcCredentials(grpc, peers)', '1.13');
  const { ChannelCredentials, CallCredentials } = grpc as Grpc;

  class PeerCredentials extends ChannelCredentials {
    _isSecure(): boolean {
      return true;
    }

    /** Channels with equal credentials share their connections. */
    _equals(other: object): boolean {
      return other === this;
    }

    _createSecureConnector(
      target: { readonly path: string },
      options: ChannelOptions,
      callCredentials = CallCredentials.createEmpty(),
    ): object {
      const host = hostName(target.path, options);
      return {
        connect: async (socket: Socket) => ({ socket: await handshake(connectToPeer, socket, host), secure: true }),
        waitForReady: () => Promise.resolve(),
        getCallCredentials: () => callCredentials,
        destroy() {},
      };
    }
  }
  return new PeerCredentials();
}

/** The name by which a gateway finds the machine, or '' for an address. Behind a proxy, `path` is that of the proxy. */
function hostName(path: string, options: ChannelOptions): string {
  const target = options['grpc.ssl_target_name_override'] ?? options['grpc.http_connect_target'] ?? path;
  const name = typeof target === 'string' ? /(?:^|[:/])([\w.-]+)(?::\d+)?$/.exec(target)?.[1] : undefined;
  return name !== undefined && /[a-z]/i.test(name) ? name : '';
}

function handshake(connectToPeer: Connect, plain: Socket, host: string): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    // grpc-js leaves a session only if it hears GOAWAY. A call on a closed one would fail, and end the open calls too.
    const retire = (): unknown => sessionOn(socket)?.emit('goaway', 0, 0);
    const socket = connectToPeer({ socket: plain, host, ALPNProtocols: ['h2'] }, retire);
    socket.once('secureConnect', () => resolve(socket));
    // grpc-js has made its session by then, and waits for the server's settings before its first call.
    socket.once('secureConnect', () => setImmediate(() => watchGrpcCalls(socket)));
    socket.on('error', reject).once('close', () => reject(new Error('the connection closed during the handshake')));
  });
}

/**
 * It must be given to `secureServer` before it listens.
 * @throws TypeError
 */
export function grpcListener(grpc: object, given: object): Server {
  const call = 'grpcListener(grpc, server, peers)';
  if (typeof Object(grpc).ServerInterceptingCall?.prototype.getAuthContext !== 'function')
    throw unsupported(call, '1.14');
  if (typeof Object(given).createConnectionInjector !== 'function')
    throw new TypeError(`${call}: server must be made with new grpc.Server()`);
  const server = given as GrpcServer;
  // "Insecure" only tells grpc-js to add no TLS of its own.
  const injector = server.createConnectionInjector((grpc as Grpc).ServerCredentials.createInsecure());
  let isShutDown = false;

  const listener = createServer({ ALPNProtocols: ['h2'], noDelay: true }, (socket) => {
    // grpc-js tells each call of a failure.
    socket.on('error', () => {});
    if (isShutDown) return void socket.destroy();
    traceCertificates(socket);
    injector.injectConnection(socket);
  });

  // grpc-js closes only its own ports, and would go on serving the connections that it is given.
  for (const name of ['tryShutdown', 'forceShutdown'] as const) {
    const shutDown = server[name].bind(server);
    server[name] = (...values) => {
      isShutDown = true;
      if (listener.listening) listener.close();
      shutDown(...values);
    };
  }
  return listener;
}

/** A call shows its handler no socket, but only the result of this method. */
function traceCertificates(socket: TLSSocket): void {
  const read = socket.getPeerCertificate.bind(socket);
  socket.getPeerCertificate = ((detailed?: boolean) => {
    const certificate = read(detailed);
    if (certificate) sockets.set(certificate, socket);
    return certificate;
  }) as TLSSocket['getPeerCertificate'];
}

export function peerOfCall(call: object): Peer {
  const peer = connectionOf(sockets.get(Object(call).getAuthContext?.().sslPeerCertificate))?.peer;
  if (peer !== undefined) return publicPeer(peer);
  throw refusal('this call has no checked peer: pass a call that came through grpcListener, while it is open');
}

const unsupported = (call: string, release: string): TypeError =>
  new TypeError(`${call}: grpc must be the module @grpc/grpc-js, in release ${release} or later`);
