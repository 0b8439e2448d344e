import { HttpClient } from './client.ts';
import { unixTransport, type VsockConnector } from './transport.ts';

/** Milliseconds for a connection over vsock; the machine at the other end answers at once or not at all. */
const VSOCK_CONNECT_MS = 10_000;

const MAX_U32 = 0xffff_ffff;

/** How to send HTTP requests to an address of any kind. */
export interface HttpEndpoint {
  /** URL without a trailing slash; paths are appended to it. */
  readonly origin: string;
  readonly http: HttpClient;
}

/**
 * `unix:<path>`, `http://host[:port]` or `vsock://<cid>:<port>[/prefix]`.
 * @param connectVsock null: vsock addresses are refused
 * @throws TypeError for another kind of address
 */
export function httpEndpoint(address: string, connectVsock: VsockConnector | null): HttpEndpoint {
  if (address.startsWith('unix:'))
    return {
      origin: 'http://localhost',
      http: new HttpClient(unixTransport(address.slice('unix:'.length))),
    };
  if (/^https?:\/\//.test(address) && URL.canParse(address))
    return { origin: withoutQuery(new URL(address)), http: new HttpClient() };
  const vsock = /^vsock:\/\/(\d{1,10}):(\d{1,10})(\/[^?#]*)?$/.exec(address);
  const [cid, port] = [Number(vsock?.[1]), Number(vsock?.[2])];
  if (vsock !== null && connectVsock !== null && cid <= MAX_U32 && port >= 1 && port <= MAX_U32) {
    return {
      origin: `http://localhost${(vsock[3] ?? '').replace(/\/+$/, '')}`,
      http: new HttpClient(() => connectVsock({ cid, port, deadlineMs: VSOCK_CONNECT_MS })),
    };
  }
  throw new TypeError(`the address must be unix:<path>, http://… or vsock://<cid>:<port>, not ${address}`);
}

/** A query would swallow the paths that follow: whoever writes the address could choose any URL of the server. */
function withoutQuery({ origin, pathname }: URL): string {
  return `${origin}${pathname.replace(/\/+$/, '')}`;
}
