import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';

/**
 * The bytes of a connection, as a stream that can be destroyed without it. Given the socket itself, Node's HTTP client
 * drops it when anything waits unread in the kernel, even the session tickets of TLS.
 */
export function borrow(socket: Socket): Duplex {
  const received = (chunk: Buffer): void => {
    if (!stream.push(chunk)) socket.pause();
  };
  const ended = (): void => void stream.push(null);
  const failed = (error: Error): void => void stream.destroy(error);
  const stream: Duplex = new Duplex({
    read: () => void socket.resume(),
    writev: (parts, written) => void socket.write(Buffer.concat(parts.map(({ chunk }) => chunk as Buffer)), written),
    destroy(error, destroyed) {
      socket.off('data', received).off('close', ended).off('error', failed).pause();
      destroyed(error);
    },
  });
  socket.on('data', received).on('close', ended).on('error', failed);
  // An error after the response must not end the process.
  return stream.on('error', () => undefined);
}
