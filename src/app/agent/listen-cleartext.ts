import type { ListenerConfig } from '../../daemon/config/listener-config.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { Listener, ListenOptions } from '../../http/listen/listener.ts';
import { listenTcp } from '../../http/listen/tcp.ts';
import { listenUnix, type UnixListenOptions } from '../../http/listen/unix.ts';
import { listenVsock } from '../../http/listen/vsock.ts';

/** Functions of the native addon that Node lacks. */
export type Transports = Pick<UnixListenOptions, 'peerCredentials'>;

/**
 * Listens without TLS at a configured address of any kind.
 * @throws ConfigError for an address without the port it needs; ListenError; the system's error
 */
export async function listenCleartext(
  { address, port, mode }: ListenerConfig,
  options: ListenOptions,
  { peerCredentials }: Transports,
): Promise<Listener> {
  switch (address.kind) {
    case 'unix':
      return listenUnix({ path: address.path, mode }, { ...options, peerCredentials });
    case 'tcp':
      return listenTcp({ host: address.host, port: needed(port, address.host) }, options);
    case 'vsock':
      return listenVsock({ cid: address.cid, port: needed(port, `vsock:${address.cid}`) }, options);
  }
}

/** @throws ConfigError without a port */
export function needed(port: number | null, address: string): number {
  if (port === null) throw new ConfigError('CONFIG_INVALID', `the listener on ${address} needs a port`);
  return port;
}
