// The certificates on the way from a KMS to whoever decides: a policy service, or the providers of a chain.
import { createSecureContext } from 'node:tls';
import { openTls } from '../../http/client/open-connection.ts';
import { defaultRoute } from '../../http/client/route.ts';
import { destinationOf } from '../../http/client/transport.ts';
import type { Ending } from '../../lib/x509/ending.ts';
import type { KmsConfig } from '../config/kms-config.ts';
import { lastPinEnding } from './pin-endings.ts';
import type { WatchedServer } from './server-watch.ts';
import { certificatesIn, defaultCas, serverEndings, takeChain } from './tls-chain.ts';

interface PolicyServer {
  readonly role: 'policy' | 'provider';
  /** The rest of a provider's URL may hold an API key, and the address of a policy service is not public. */
  readonly of: string;
  readonly url: URL;
  readonly pins: readonly string[] | undefined;
}

function serversOf(authApi: KmsConfig['authApi']): readonly PolicyServer[] {
  if (authApi.type === 'webhook') return [{ role: 'policy', of: '', url: new URL(authApi.url), pins: authApi.ca }];
  if (authApi.type !== 'chain') return [];
  return authApi.rpcUrls.map((text) => {
    const url = new URL(text);
    return { role: 'provider', of: url.origin, url, pins: authApi.providerCas.get(text) };
  });
}

export function lastPins(authApi: KmsConfig['authApi']): readonly Ending[] {
  return serversOf(authApi).flatMap(({ of, pins = [] }) => (pins.length === 0 ? [] : [lastPinEnding(pins, of)]));
}

export function policyServers(authApi: KmsConfig['authApi']): readonly WatchedServer[] {
  return serversOf(authApi)
    .filter(({ url }) => url.protocol === 'https:')
    .map(({ role, of, url, pins }) => {
      const anchors = pins?.flatMap(certificatesIn);
      const secureContext = pins && createSecureContext({ ca: [...pins], allowPartialTrustChain: true });
      // Nothing is sent on this connection, and a certificate that has ended must be read too.
      const tls = { secureContext, ALPNProtocols: ['http/1.1'], rejectUnauthorized: false };
      const openTransport = defaultRoute();
      const read = async (signal: AbortSignal): Promise<readonly Ending[]> => {
        const shown = takeChain(await openTls(destinationOf(url), tls, { signal, openTransport }));
        return serverEndings(role, of, shown, anchors ?? defaultCas());
      };
      return { kind: `${role}-certificate`, of, read };
    });
}
