import type { Socket } from 'node:net';
import type { VsockListenRequest } from '../../native/binding.ts';
import { loadNative } from '../../native/loader.ts';
import { listenOnVsock, type VsockServer } from '../../native/vsock.ts';
import { Acceptor } from './acceptor.ts';
import type { Listener, ListenOptions } from './listener.ts';

/** Where a vsock listener binds: vsock(7). */
export interface VsockPlace {
  /** A context identifier of this machine; 0xffffffff for all. */
  readonly cid: number;
  /** 0 for any free port. */
  readonly port: number;
}

/** `listenOnVsock` with the addon given. */
export type OpenVsock = (request: VsockListenRequest, accepted: (socket: Socket) => void) => VsockServer;

/** The kernel's value for "any free port"; to it, 0 is an ordinary port. */
const ANY_PORT = 0xffff_ffff;

/** Length of the accept queue, the same as of Node's own servers. */
const BACKLOG = 511;

/**
 * HTTP/1.1 and cleartext HTTP/2 (prior knowledge) on a vsock port. Stopping may take two seconds longer than asked for,
 * so that answers already written can leave. Rejects with ListenError, or NativeModuleError without the addon.
 */
export async function listenVsock(place: VsockPlace, options: ListenOptions): Promise<Listener> {
  const acceptor = new Acceptor(options);
  // A few more than the listener keeps: it closes an idle connection to make room for a new one.
  const maxConnections = acceptor.limits.maxConnections + BACKLOG;
  const server = listenOnVsock(
    loadNative(),
    { cid: place.cid, port: place.port === 0 ? ANY_PORT : place.port, backlog: BACKLOG, maxConnections },
    (socket, { cid, port }) => acceptor.acceptCleartext(socket, { kind: 'vsock', cid, port }),
  );
  return {
    address: { kind: 'vsock', cid: server.cid, port: server.port },
    stop: async (graceMs) => {
      const closed = server.close();
      await acceptor.drain(graceMs);
      await closed;
    },
  };
}
