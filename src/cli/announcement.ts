import { resolve } from 'node:path';
import type { ListenAddress } from '../http/listen/listener.ts';
import { shellWord } from './shell-word.ts';

// Addresses in what a service tells a person at a terminal.

type Scheme = 'http' | 'https';

export const isEveryAddress = (address: ListenAddress): boolean =>
  address.kind === 'tcp' && ['0.0.0.0', '::'].includes(address.host);

/** How a client on this machine names the listener. */
export function urlOf(address: ListenAddress, scheme: Scheme = 'http'): string {
  if (address.kind === 'unix') return `unix:${resolve(address.path)}`;
  if (address.kind === 'vsock') return `vsock port ${address.port}`;
  const host = isEveryAddress(address) ? '127.0.0.1' : address.host;
  return `${scheme}://${host.includes(':') ? `[${host}]` : host}:${address.port}`;
}

/** The same, but it does not hide that the network can reach the listener. */
export const placeOf = (address: ListenAddress, scheme?: Scheme): string =>
  `${urlOf(address, scheme)}${isEveryAddress(address) ? ' and every other address of this machine' : ''}`;

/** A command that asks a listener of plain HTTP, on TCP or a unix socket. */
export const curlOf = (address: ListenAddress, path: string): string =>
  address.kind === 'unix'
    ? `curl --unix-socket ${shellWord(resolve(address.path))} ${shellWord(`http://localhost${path}`)}`
    : `curl ${shellWord(urlOf(address) + path)}`;
