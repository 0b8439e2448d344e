import { BlockList, isIP, isIPv6 } from 'node:net';
import { parseProxyAddress, type ProxyAddress } from '../../lib/config/proxy-address.ts';
import { messageChain } from '../../lib/errors/base.ts';
import type { Destination } from './transport.ts';

/** The proxy that environment variables name. */
export interface EnvironmentProxy {
  readonly address: ProxyAddress;
  /** True for what is reached without it. */
  readonly bypasses: (to: Destination) => boolean;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** The variables that `proxyOfEnvironment` reads, for a worker thread that gets no others. */
export function proxyVariables(environment: Environment): Environment {
  return Object.fromEntries(Object.entries(environment).filter(([name]) => /^(https|all|no)_proxy$/i.test(name)));
}

/**
 * `HTTPS_PROXY`, or else `ALL_PROXY`, except for the hosts in `NO_PROXY`; small letters win. As with curl, http:// URLs
 * do not go through them. null when they name no proxy this program can use, such as a SOCKS one.
 * @param unusable told why a variable is ignored. That text never has the value, which may hold a password
 */
export function proxyOfEnvironment(
  environment: Environment,
  unusable?: (problem: string) => void,
): EnvironmentProxy | null {
  const value = (name: string): string => environment[name.toLowerCase()] || environment[name] || '';
  const variable = ['HTTPS_PROXY', 'ALL_PROXY'].find((name) => value(name) !== '');
  if (variable === undefined) return null;
  const named = value(variable);
  let address: ProxyAddress;
  try {
    address = parseProxyAddress(/^unix:|:\/\//.test(named) ? named : `http://${named}`);
  } catch (error) {
    unusable?.(`${variable} is ignored: a proxy ${messageChain(error)}`);
    return null;
  }
  const exceptions = value('NO_PROXY')
    .toLowerCase()
    .split(/[\s,]+/)
    .map(exception);
  return { address, bypasses: (to) => to.scheme === 'http' || exceptions.some((matches) => matches(to)) };
}

/** One entry of `NO_PROXY`: `*`, or a host with an optional port. */
function exception(entry: string): (to: Destination) => boolean {
  if (entry === '*') return () => true;
  const [, host = entry, port] = /^\[(.+)\](?::(\d+))?$/.exec(entry) ?? /^([^:]+):(\d+)$/.exec(entry) ?? [];
  const matches = hostPattern(host);
  return (to) => (port === undefined || Number(port) === to.port) && matches(to.host.toLowerCase().replace(/\.$/, ''));
}

/** Names stand for themselves and all below them; addresses may have a prefix length. */
function hostPattern(pattern: string): (host: string) => boolean {
  const [address = '', prefix] = pattern.split('/');
  if (isIP(address) === 0) {
    const name = pattern.replace(/^\*?\.|\.$/g, '');
    return (host) => isIP(host) === 0 && name !== '' && (host === name || host.endsWith(`.${name}`));
  }
  const addresses = new BlockList();
  addNet(addresses, address, prefix);
  return (host) => isIP(host) !== 0 && addresses.check(host, familyOf(host));
}

function addNet(addresses: BlockList, address: string, prefix: string | undefined): void {
  const family = familyOf(address);
  const longest = family === 'ipv6' ? 128 : 32;
  const length = prefix === undefined ? longest : Number(prefix);
  if (Number.isInteger(length) && length >= 0 && length <= longest) addresses.addSubnet(address, length, family);
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIPv6(address) ? 'ipv6' : 'ipv4';
}
