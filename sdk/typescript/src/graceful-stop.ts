// The order of a graceful stop. Servers go first, because their open calls may still need to call others.
import { Server, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { connectionOf, type PeerConnections, type Side } from './peer-connections.ts';
import { awaitsRequest } from './socket-internals.ts';

const POLL_MS = 20;
/** A client may have sent a request that has not arrived yet. Its answer then asks the client to close. */
const IDLE_MS = 500;

/** Resolves to true once no connection is left, or to false when the time is over. */
export async function drain(connections: PeerConnections, timeoutMs: number): Promise<boolean> {
  const deadline = performance.now() + timeoutMs;
  const idleSince = new WeakMap<Socket, number>();

  function closeIfIdle(socket: TLSSocket): void {
    if (!awaitsRequest(socket)) return void idleSince.delete(socket);
    const since = idleSince.get(socket) ?? performance.now();
    idleSince.set(socket, since);
    if (performance.now() - since >= IDLE_MS) socket.destroy();
  }

  async function drainSide(side: Side): Promise<boolean> {
    connections.stopped.add(side);
    while (connections.isBusy(side)) {
      for (const socket of connections.checked(side)) {
        connectionOf(socket)?.retire();
        if (side === 'server') closeIfIdle(socket);
      }
      if (performance.now() >= deadline) return false;
      await delay(POLL_MS);
    }
    return true;
  }

  // The close of an HTTP server also destroys connections whose last answer is not sent yet.
  for (const server of connections.servers) if (server.listening) Server.prototype.close.call(server);
  return (await drainSide('server')) && drainSide('client');
}
