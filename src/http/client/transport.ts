import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { Progress } from './progress.ts';

export interface Destination {
  /** Name or address; IPv6 without brackets. */
  readonly host: string;
  readonly port: number;
  /** What will be spoken on the connection. */
  readonly scheme: 'http' | 'https';
}

/**
 * Opens a connection over something else than TCP; null when it is to be TCP.
 * @param signal ends the wait, not an open connection
 */
export type OpenTransport = (to: Destination, signal: AbortSignal, progress?: Progress) => Promise<Socket | null>;

/** Connects to a vsock address; `deadlineMs` is in milliseconds. */
export type VsockConnector = (address: {
  readonly cid: number;
  readonly port: number;
  readonly deadlineMs: number;
}) => Promise<Socket>;

/** Connects to a unix socket, whatever the destination. */
export function unixTransport(path: string): OpenTransport {
  return () => connectUnix(path);
}

export async function connectUnix(path: string): Promise<Socket> {
  const socket = connect({ path });
  await once(socket, 'connect');
  return socket;
}

export function destinationOf({ hostname, port, protocol }: Pick<URL, 'hostname' | 'port' | 'protocol'>): Destination {
  const scheme = protocol === 'http:' ? 'http' : 'https';
  return { host: hostname.replace(/^\[|\]$/g, ''), port: Number(port) || (scheme === 'http' ? 80 : 443), scheme };
}
