// A TCP reset ends a Node program that has no listener for errors. So after a cut, the TCP connection can outlive its TLS for a
// moment, in which the peer closes its own side. Nothing is sent meanwhile, and what arrives is dropped.
import { setImmediate } from 'node:timers';
import { setTimeout as delay } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { sendingTcpOf } from './socket-internals.ts';

const LINGER_MS = 2_000;
/** The function that closes each lingering connection. At an exit, the kernel would send an end where a reset is due. */
const lingering = new Set<() => void>();

function closeAll(): void {
  for (const close of lingering) close();
}

/** Makes `destroy` put off the close, or the reset, of the TCP connection. One with unsent data does not wait, so that they stay unsent. */
export function lingerAtDestroy(socket: TLSSocket): void {
  const tcp = sendingTcpOf(socket);
  if (tcp === undefined || socket.connecting) return;
  const closeTcp = tcp.close.bind(tcp);
  const close = (onClosed?: () => void): void => {
    if (lingering.delete(close)) closeTcp(onClosed);
    if (lingering.size === 0) process.off('exit', closeAll);
  };
  tcp.close = (onClosed) => {
    if (lingering.size === 0) process.on('exit', closeAll);
    lingering.add(close);
    tcp.readStop();
    setImmediate(() => {
      if (tcp.writeQueueSize > 0) return close(onClosed);
      // Node detaches the TLS here.
      onClosed?.();
      tcp.onread = (data) => data ?? close();
      tcp.readStart();
      tcp.unref();
      void delay(LINGER_MS, undefined, { ref: false }).then(() => close());
    });
  };
}
