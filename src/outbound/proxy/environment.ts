import { BlockList, isIP, isIPv6 } from 'node:net';
import { parseProxyAddress, type ProxyAddress } from '../../config/proxy-address.js';
import type { Destination } from './transport.js';

/** The proxy that environment variables name. */
export interface EnvironmentProxy {
  readonly address: ProxyAddress;
  /** True for what is reached without it. */
  readonly bypasses: (to: Destination) => boolean;
}

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * `HTTPS_PROXY`, or else `ALL_PROXY`, except for the hosts in `NO_PROXY`; small letters win. As with curl, http:// URLs
 * do not go through them. null when they name no proxy this program can use, such as a SOCKS one.
 * @param unusable told the name of a variable that is ignored. Never its value, which may hold a password
 */
export function proxyOfEnvironment(
  environment: Environment,
  unusable?: (name: string) => void,
): EnvironmentProxy | null {
  const value = (name: string): string => environment[name.toLowerCase()] || environment[name] || '';
  const variable = ['HTTPS_PROXY', 'ALL_PROXY'].find((name) => value(name) !== '');
  if (variable === undefined) return null;
  const named = value(variable);
  const address = addressOf(/^unix:|:\/\//.test(named) ? named : `http://${named}`);
  if (address === null) {
    unusable?.(variable);
    return null;
  }
  const isExcepted = exceptions(value('NO_PROXY'));
  return { address, bypasses: ({ scheme, host }) => scheme === 'http' || isExcepted(host.toLowerCase()) };
}

function addressOf(text: string): ProxyAddress | null {
  try {
    return parseProxyAddress(text);
  } catch {
    return null;
  }
}

/** Names stand for themselves and all below them; addresses may have a prefix length; `*` is everything. */
function exceptions(list: string): (host: string) => boolean {
  const addresses = new BlockList();
  const names: string[] = [];
  for (const entry of list.toLowerCase().split(/[\s,]+/)) {
    const [address = '', prefix] = entry.split('/');
    if (isIP(address) === 0) names.push(entry.replace(/^\*?\./, ''));
    else addNet(addresses, address, prefix);
  }
  return (host) => {
    if (isIP(host) !== 0) return names.includes('*') || addresses.check(host, familyOf(host));
    return names.some((name) => name === '*' || (name !== '' && (host === name || host.endsWith(`.${name}`))));
  };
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
