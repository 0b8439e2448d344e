// For libraries and programs that make their TLS connections themselves.
import { createHash } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { inspect } from 'node:util';
import type { ForLibraries, Pem } from './mutual-tls-types.ts';
import { checkPeer, type Peers } from './peer-check.ts';
import type { SvidSource } from './svid-source.ts';
import type { Svid } from './svid.ts';

type ConnectOptions = ReturnType<ForLibraries['connectOptions']>;

/**
 * Node reads `context` for each connection. Libraries copy their options, some of them deeply. So the getter is on the
 * prototype, which a copy shares, and the object has no field that would lead a copy to the native context.
 */
function renewingContext(source: SvidSource): SecureContext {
  let last = source.svid?.context ?? createSecureContext({ ca: [] });
  class RenewingContext {
    // pg would not catch an error from here. With the last context, the handshake gets as far as the check, which says why.
    get context(): unknown {
      last = source.svid?.context ?? last;
      return last.context;
    }
  }
  return new RenewingContext();
}

export function connectOptions(peers: Peers, source: SvidSource): ConnectOptions {
  const options = {
    secureContext: renewingContext(source),
    // Without it, NODE_TLS_REJECT_UNAUTHORIZED=0 would let a refused server pass.
    rejectUnauthorized: true as const,
    checkServerIdentity(_host: string, { raw }: { readonly raw: Uint8Array }): Error | undefined {
      const own = source.svid;
      if (own === null) return source.noSvid();
      const peer = checkPeer(raw, peers, own);
      return 'appId' in peer ? undefined : peer;
    },
    // An https.Agent would resume a session, whose server Node does not check.
    session: undefined,
    // So would undici, which overrides `session`.
    maxCachedSessions: 0,
    // An https.Agent would also reuse a connection that was checked for other peers, unless this value differs.
    sessionIdContext: createHash('sha256')
      .update([...peers].join())
      .digest('base64')
      .slice(0, 32),
  };
  return options;
}

export function pemOf(own: Svid): Pem {
  const { key, cert } = own.contextOptions();
  const shown = { cert: String(cert), ca: own.authorities.join('') };
  const pem = {
    // A getter, so that a copy has the key, and a log that ignores the two methods below does not.
    get key() {
      return String(key);
    },
    ...shown,
  };
  const hidden = { value: () => ({ key: '[hidden]', ...shown }) };
  return Object.defineProperties(pem, { toJSON: hidden, [inspect.custom]: hidden });
}

/** @throws TypeError */
export function watchPem(source: SvidSource, listener: (pem: Pem) => void): () => void {
  if (typeof listener !== 'function') throw new TypeError('watchPem(listener): listener must be a function');
  let told = '';
  let isWatching = true;

  function tell(): void {
    const own = source.svid;
    if (own === null || !isWatching) return;
    const pem = pemOf(own);
    // The agent sends the same SVID again whenever its stream is opened.
    if (pem.cert + pem.ca === told) return;
    told = pem.cert + pem.ca;
    listener(pem);
  }

  tell();
  // What the listener throws must not end the renewals.
  const unwatch = source.watch(() => queueMicrotask(tell));
  return () => {
    isWatching = false;
    unwatch();
  };
}
