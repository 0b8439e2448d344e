import { parseProxyAddress, type ProxyAddress } from '../../lib/config/proxy-address.ts';
import { isLoopback } from '../../lib/encoding/loopback.ts';
import { ConfigError } from '../../lib/errors/config-error.ts';
import type { Log } from '../../lib/log/log.ts';
import { vsockConnector } from '../../native/vsock-connector.ts';
import { openTunnels } from './tunnel.ts';
import { type Environment, proxyOfEnvironment } from './environment.ts';
import type { OpenTransport } from './transport.ts';

/** The proxy that a program names; null for none. @throws ConfigError CONFIG_INVALID */
export function namedProxy(address: string | undefined): ProxyAddress | null {
  if (address === undefined) return null;
  try {
    return parseProxyAddress(address);
  } catch (cause) {
    throw new ConfigError('CONFIG_INVALID', 'proxy is not an address', { cause });
  }
}

/**
 * How connections leave this machine: through the configured proxy, else through that of the environment.
 * @returns undefined for plain TCP
 */
export function proxyRoute(configured: ProxyAddress | null, environment: Environment): OpenTransport | undefined {
  if (configured !== null) return openTunnels(configured, vsockConnector);
  const found = proxyOfEnvironment(environment);
  if (found === null) return undefined;
  const open = openTunnels(found.address, vsockConnector);
  return async (to, signal, progress) => (found.bypasses(to) ? null : open(to, signal, progress));
}

/**
 * The route of every connection that is not given one, so that none can forget the proxy. A proxy on another machine
 * cannot reach this machine's loopback addresses, and is not asked to.
 */
export function defaultRoute(environment: Environment = process.env): OpenTransport | undefined {
  const route = proxyRoute(null, environment);
  const proxy = proxyOfEnvironment(environment)?.address;
  if (route === undefined || proxy?.kind !== 'tcp' || isLoopback(proxy.host)) return route;
  return async (to, signal, progress) => (isLoopback(to.host) ? null : route(to, signal, progress));
}

/** Says at the start of a service whether the environment names a proxy. Never logs its password. */
export function logEnvironmentProxy(environment: Environment, log: Log): void {
  const proxy = proxyOfEnvironment(environment, (problem) => log.warn({}, problem));
  if (proxy === null) return;
  const address = { ...proxy.address, authorization: undefined };
  log.info({ proxy: address }, 'outbound HTTPS goes through a proxy, except to the hosts in NO_PROXY');
}
