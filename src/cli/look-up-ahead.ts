import { proxyOfEnvironment } from '../http/client/environment.js';
import { addressesOf } from '../http/client/open-connection.js';
import { destinationOf } from '../http/client/transport.js';

/**
 * Looks up the name in an HTTP URL before a command starts the clock of its request. A command knows no addresses yet,
 * and with one silent name server the lookup alone takes five seconds. Does nothing where a proxy looks the name up.
 * @throws LookupFailed, NotConnected
 */
export async function lookUpAhead(url: string): Promise<void> {
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) return;
  const to = destinationOf(new URL(url));
  if (proxyOfEnvironment(process.env)?.bypasses(to) === false) return;
  await addressesOf(to.host, new AbortController().signal);
}
