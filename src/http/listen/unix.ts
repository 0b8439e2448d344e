import { stat } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { dirname } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Peer } from '../caller/caller.ts';
import { Acceptor, startListening, stopServer } from './acceptor.ts';
import type { Listener, ListenOptions, PeerCredentials } from './listener.ts';
import { placeSocketFile, type SocketFile } from './unix-socket-file.ts';

/** Milliseconds between two checks that the socket file is still there. */
const CHECK_MS = 2_000;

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
 * HTTP/1.1 and cleartext HTTP/2 (prior knowledge) on a unix socket. A stale socket file is replaced, and a deleted one is
 * made again. The file is removed when the listener stops, unless another one has replaced it.
 *
 * Rejects with ListenError (see `placeSocketFile`) or the system's error.
 */
export async function listenUnix(place: UnixPlace, options: UnixListenOptions): Promise<Listener> {
  const acceptor = new Acceptor(options);
  /** An earlier one goes on serving the containers that have mounted its file. */
  const servers: Server[] = [];
  const listen = async (where: { readonly path: string } | { readonly fd: number }): Promise<void> => {
    const server = createServer({ pauseOnConnect: true }, (socket) =>
      acceptor.acceptCleartext(socket, unixPeer(place.path, socket, options.peerCredentials)),
    );
    await startListening(server, where);
    servers.push(server);
  };
  const placeFile = (): Promise<SocketFile> => {
    const before = servers.length;
    return placeSocketFile(place.path, place.mode ?? 0o777, (path) => listen({ path })).catch((error: unknown) => {
      for (const server of servers.splice(before)) server.close();
      throw error;
    });
  };
  const address = { kind: 'unix', path: place.path } as const;
  const stopServers = async (graceMs: number): Promise<void> =>
    void (await Promise.all(servers.map((server) => stopServer(server, acceptor, graceMs))));
  if (place.inheritedFd !== undefined) {
    await listen({ fd: place.inheritedFd });
    return { address, stop: stopServers };
  }

  let file = await placeFile();
  const stopping = new AbortController();
  const lost = Promise.withResolvers<unknown>();
  const restore = async (): Promise<void> => {
    if (await file.isThere()) return;
    // A deleted folder had an owner and a mode that this process does not know.
    await stat(dirname(place.path));
    file = await placeFile();
  };
  const watching = (async (): Promise<void> => {
    const waited = (): Promise<boolean> =>
      delay(CHECK_MS, true, { signal: stopping.signal, ref: false }).catch(() => false);
    while (await waited()) await restore().catch(lost.resolve);
  })();
  return {
    address,
    lost: lost.promise,
    stop: async (graceMs) => {
      stopping.abort();
      await watching;
      await file.remove();
      await stopServers(graceMs);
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
