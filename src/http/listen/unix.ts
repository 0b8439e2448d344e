import { createServer, type Socket } from 'node:net';
import type { Peer } from '../caller/caller.js';
import { Acceptor, startListening, stopServer } from './acceptor.js';
import type { Listener, ListenOptions, PeerCredentials } from './listener.js';
import { placeSocketFile, type SocketFile } from './unix-socket-file.js';

export interface UnixPlace {
  /** Path of the socket; missing folders are made. */
  readonly path: string;
  /** Permission bits (default 0o777, as in the existing services: everybody who can reach the folder may connect). */
  readonly mode?: number;
  /** Descriptor of a socket that a service manager already listens on; its file is left as it is. */
  readonly inheritedFd?: number;
}

/** A unix socket that a service manager listens on, and this process accepts from. */
export interface PassedSocket {
  readonly fd: number;
  /** "" for an abstract address. */
  readonly path: string;
}

export interface UnixListenOptions extends ListenOptions {
  /** Asks the system for the peer's process and user; null where that is not available. */
  readonly peerCredentials: PeerCredentials | null;
}

/**
 * HTTP/1.1 and cleartext HTTP/2 (prior knowledge) on a unix socket. A stale socket file is replaced. The file is
 * removed when the listener stops, unless another one has replaced it.
 *
 * Rejects with ListenError (see `placeSocketFile`) or the system's error.
 */
export async function listenUnix(place: UnixPlace, options: UnixListenOptions): Promise<Listener> {
  const acceptor = new Acceptor(options);
  const server = createServer({ pauseOnConnect: true }, (socket) =>
    acceptor.acceptCleartext(socket, unixPeer(place.path, socket, options.peerCredentials)),
  );
  let file: SocketFile | null = null;
  if (place.inheritedFd !== undefined) await startListening(server, { fd: place.inheritedFd });
  else {
    try {
      file = await placeSocketFile(place.path, place.mode ?? 0o777, (path) => startListening(server, { path }));
    } catch (error) {
      server.close();
      throw error;
    }
  }
  return {
    address: { kind: 'unix', path: place.path },
    stop: async (graceMs) => {
      await file?.remove();
      await stopServer(server, acceptor, graceMs);
    },
  };
}

function unixPeer(path: string, socket: Socket, peerCredentials: PeerCredentials | null): Peer {
  const found = peerCredentials === null ? null : credentialsOf(socket, peerCredentials);
  return { kind: 'unix', path, pid: found?.pid ?? null, uid: found?.uid ?? null, gid: found?.gid ?? null };
}

/** Credentials are for the audit record only, so a connection without them is served. */
function credentialsOf(socket: Socket, peerCredentials: PeerCredentials): ReturnType<PeerCredentials> {
  // Node has no public access to the descriptor of a socket.
  const handle = Reflect.get(socket, '_handle') as { readonly fd?: number } | null | undefined;
  if (handle?.fd === undefined || handle.fd < 0) return null;
  try {
    return peerCredentials(handle.fd);
  } catch {
    return null;
  }
}
