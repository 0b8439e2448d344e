import { parseProxyAddress, type ProxyAddress } from '../../config/proxy-address.js';
import { ConfigError } from '../../errors/config-error.js';
import type { VsockConnector } from '../http-place.js';
import { proxyOfEnvironment } from './environment.js';
import type { OpenTransport } from './transport.js';
import { openTunnels } from './tunnel.js';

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
export function proxyRoute(
  configured: ProxyAddress | null,
  environment: Readonly<Record<string, string | undefined>>,
  connectVsock: VsockConnector,
  unusable?: (variable: string) => void,
): OpenTransport | undefined {
  if (configured !== null) return openTunnels(configured, connectVsock);
  const found = proxyOfEnvironment(environment, unusable);
  if (found === null) return undefined;
  const open = openTunnels(found.address, connectVsock);
  return async (to, signal) => (found.bypasses(to) ? null : open(to, signal));
}
