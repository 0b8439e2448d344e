import { constants } from 'node:os';
import { Socket } from 'node:net';
import { EvidenceSourceError } from '../lib/errors/evidence-source-error.ts';
import { ListenError } from '../lib/errors/listen-error.ts';
import type { NativeBinding, VsockConnectRequest, VsockListener, VsockListenRequest } from './binding.ts';

/** Milliseconds until accept() is tried again after a failure, e.g. when out of file descriptors. */
const ACCEPT_AGAIN_MS = 100;

/** A listening vsock address. */
export interface VsockServer {
  readonly cid: number;
  /** The port actually bound, also when any was requested. */
  readonly port: number;
  /**
   * Frees the address at once and leaves connections open. Resolves when the last of them is gone; data already written
   * has two seconds to be sent. Further calls resolve at the same end.
   */
  close(): Promise<void>;
}

/** Address of the connecting side: vsock(7). */
export interface VsockPeer {
  readonly cid: number;
  readonly port: number;
}

/**
 * Listens on a vsock address. `accepted` gets each connection as a paused socket that can be half-closed. The open
 * listener keeps the process alive.
 * @throws ListenError NO_VSOCK, ADDRESS_IN_USE, ADDRESS_NOT_AVAILABLE; EvidenceSourceError when the system is out of a
 *   resource
 */
export function listenOnVsock(
  native: Pick<NativeBinding, 'vsockListen'>,
  request: VsockListenRequest,
  accepted: (socket: Socket, peer: VsockPeer) => void,
): VsockServer {
  const listener = listen(native, request);
  const bell = new Socket({ fd: listener.takeBell() });
  const silent = new Promise<void>((resolve) => void bell.once('close', () => resolve()));
  let again: NodeJS.Timeout | null = null;
  const next = (): ReturnType<typeof listener.accept> => {
    try {
      return listener.accept();
    } catch {
      again ??= setTimeout(accept, ACCEPT_AGAIN_MS);
      return null;
    }
  };
  const accept = (): void => {
    again = null;
    for (let found = next(); found !== null; found = next())
      accepted(socketOf(found.fd).pause(), { cid: found.cid, port: found.port });
  };
  bell.on('data', accept).on('error', () => undefined);
  return {
    cid: listener.cid,
    port: listener.port,
    close() {
      if (again !== null) clearTimeout(again);
      listener.close();
      return silent;
    },
  };
}

function listen(native: Pick<NativeBinding, 'vsockListen'>, request: VsockListenRequest): VsockListener {
  try {
    return native.vsockListen(request);
  } catch (cause) {
    throw asListenError(cause);
  }
}

/** The errno of the addon's error tells the reason. */
function asListenError(error: unknown): unknown {
  if (!(error instanceof EvidenceSourceError) || !(error.cause instanceof Error) || !('errno' in error.cause))
    return error;
  switch (error.cause.errno) {
    case constants.errno.EADDRINUSE:
      return new ListenError('ADDRESS_IN_USE', error.message, { cause: error });
    case constants.errno.EADDRNOTAVAIL:
    case constants.errno.EACCES:
    case constants.errno.EPERM:
      return new ListenError('ADDRESS_NOT_AVAILABLE', error.message, { cause: error });
    case constants.errno.EAFNOSUPPORT:
      return new ListenError('NO_VSOCK', error.message, { cause: error });
    default:
      return error;
  }
}

/**
 * Connects to a vsock address; the socket can be half-closed.
 * @throws EvidenceSourceError DEVICE_TIMEOUT at the deadline, DEVICE_ABSENT or DEVICE_FAILED when nothing answers
 */
export async function connectVsock(
  native: Pick<NativeBinding, 'vsockConnect'>,
  request: VsockConnectRequest,
): Promise<Socket> {
  return socketOf(await native.vsockConnect(request));
}

function socketOf(fd: number): Socket {
  return new Socket({ fd, allowHalfOpen: true });
}
