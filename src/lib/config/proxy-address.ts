/** An HTTP proxy that opens tunnels: CONNECT, RFC 9110 section 9.3.6. */
export type ProxyAddress =
  | { readonly kind: 'vsock'; readonly cid: number; readonly port: number }
  | { readonly kind: 'unix'; readonly path: string }
  | {
      readonly kind: 'tcp';
      readonly host: string;
      readonly port: number;
      /** `Proxy-Authorization`, or null. */
      readonly authorization: string | null;
    };

const MAX_U32 = 0xffff_ffff;

export const PROXY_FORMS = 'must be vsock://<cid>:<port>, unix:<path> or http://<host>:<port>';

/**
 * `vsock://<cid>:<port>`, `unix:<path>` or `http://[user:password@]host[:port]`.
 * @throws RangeError for anything else; it does not repeat the text, which may hold a password
 */
export function parseProxyAddress(text: string): ProxyAddress {
  if (text.startsWith('unix:/')) return { kind: 'unix', path: text.slice('unix:'.length) };
  const [, cid, port] = /^vsock:\/\/(\d{1,10}):(\d{1,10})\/?$/.exec(text) ?? [];
  if (Number(cid) <= MAX_U32 && Number(port) >= 1 && Number(port) <= MAX_U32)
    return { kind: 'vsock', cid: Number(cid), port: Number(port) };
  if (/^http:\/\//i.test(text) && URL.canParse(text)) return httpAddress(new URL(text));
  throw new RangeError(PROXY_FORMS);
}

function httpAddress({ hostname, port, username, password }: URL): ProxyAddress {
  const user = `${decodeURIComponent(username)}:${decodeURIComponent(password)}`;
  return {
    kind: 'tcp',
    host: hostname.replace(/^\[|\]$/g, ''),
    port: port === '' ? 80 : Number(port),
    authorization: user === ':' ? null : `Basic ${Buffer.from(user).toString('base64')}`,
  };
}
