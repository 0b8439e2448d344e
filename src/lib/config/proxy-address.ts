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

const PROXY_FORMS = 'must be vsock://<cid>:<port>, unix:<path> or http://<host>:<port>';
const UNESCAPED = 'must have each #, /, ? and \\ in its user and password percent-encoded, as in %23 for #';

/**
 * `vsock://<cid>:<port>`, `unix:<path>` or `http://[user:password@]host[:port]`.
 * @throws RangeError for anything else; it does not repeat the text, which may hold a password
 */
export function parseProxyAddress(text: string): ProxyAddress {
  if (text.startsWith('unix:/')) return { kind: 'unix', path: text.slice('unix:'.length) };
  const [, cid, port] = /^vsock:\/\/(\d{1,10}):(\d{1,10})\/?$/.exec(text) ?? [];
  if (Number(cid) <= MAX_U32 && Number(port) >= 1 && Number(port) <= MAX_U32)
    return { kind: 'vsock', cid: Number(cid), port: Number(port) };
  // Such a character ends the host, so a piece of the password would be taken for the host, and logged.
  if (/^http:\/\/[^#/?\\]*[#/?\\].*@/is.test(text)) throw new RangeError(UNESCAPED);
  if (/^http:\/\//i.test(text) && URL.canParse(text)) return httpAddress(new URL(text));
  throw new RangeError(PROXY_FORMS);
}

function httpAddress({ hostname, port, username, password }: URL): ProxyAddress {
  const user = percentDecoded(`${username}:${password}`);
  return {
    kind: 'tcp',
    host: hostname.replace(/^\[|\]$/g, ''),
    port: port === '' ? 80 : Number(port),
    authorization: user === ':' ? null : `Basic ${Buffer.from(user, 'latin1').toString('base64')}`,
  };
}

/** One character for each byte. As with curl, a % that begins no escape stands for itself. */
function percentDecoded(text: string): string {
  return text.replaceAll(/%([\da-f]{2})/gi, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
}
