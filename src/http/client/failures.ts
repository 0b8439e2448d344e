import type { PeerCertificate } from 'node:tls';
import { isError } from '../../lib/errors/base.ts';

/** No response came, or not in time, or the connection broke. */
export class NoResponse extends Error {}

/** The deadline has passed. */
export class TimedOut extends NoResponse {}

/** The lookup, the connection or the handshake did not end in time, or was given up. The message says which. */
export class NotConnected extends Error {}

/** The proxy could not be reached, or did not open a tunnel. */
export class NoTunnel extends Error {}

/** A name has no address. `code` is that of Node's own lookup, such as ENOTFOUND or EAI_AGAIN. */
export class LookupFailed extends Error {
  readonly code: string;
  /** True when the name is said not to exist. glibc also gives ENODATA when only its query for one family has failed. */
  readonly isDenial: boolean;

  /** @param reason a code of Node's own lookup, or ENODATA, which Node reports as ENOTFOUND */
  constructor(name: string, reason: string, options?: ErrorOptions) {
    const code = reason === 'ENODATA' ? 'ENOTFOUND' : reason;
    super(`the lookup of ${name} failed: getaddrinfo ${code}`, options);
    this.code = code;
    this.isDenial = reason === 'ENOTFOUND';
  }
}

/** The response has a status other than the one expected. */
export class UnwantedStatus extends Error {
  readonly status: number;

  constructor(status: number, message = `answered ${status}`) {
    super(message);
    this.status = status;
  }
}

/** The request was not sent: its turn in the queue of its host would come too late. */
export class HostBusy extends UnwantedStatus {
  constructor(reason: string) {
    super(429, reason);
  }
}

/** The URL for a log or an error: without user, password and query. */
export function addressOf(url: string): string {
  const { origin, pathname } = new URL(url);
  return origin + pathname;
}

/** The error of the operating system behind a `NoResponse`, for messages that already say that no response came. */
export function networkError(error: unknown): unknown {
  return error instanceof NoResponse ? (error.cause ?? error) : error;
}

const UNKNOWN_CA = /SELF_SIGNED|UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)/;

const CERTIFICATE_REFUSED = /CERT|UNABLE_TO_(VERIFY_LEAF|GET_ISSUER)|INVALID_(CA|PURPOSE)/;

/** True when no response came because the server's certificate did not verify under the CAs. */
export function isCertificateRefused(error: unknown): boolean {
  const cause = error instanceof NoResponse ? error.cause : null;
  return isError(cause) && 'code' in cause && CERTIFICATE_REFUSED.test(String(cause.code));
}

const MAX_ISSUER = 100;
const issuers = new WeakMap<Error, string>();

/** Lets `noResponse` name the issuer of the certificate that `error` refuses. A stranger may have written that name. */
export function withIssuer(error: unknown, { issuer }: Partial<PeerCertificate>): unknown {
  const name = [issuer?.O, issuer?.CN].flat().filter(Boolean).join(', ');
  if (isError(error) && name !== '') issuers.set(error, name.slice(0, MAX_ISSUER).replaceAll(/[^\w ,.'-]/g, '?'));
  return error;
}

/** Wraps an error of the network or of TLS. */
export function noResponse(cause: unknown, hasPinnedCas = false): NoResponse {
  const hasUnknownCa = isError(cause) && 'code' in cause && UNKNOWN_CA.test(String(cause.code));
  if (!hasUnknownCa) return new NoResponse('no answer', { cause });
  const issuer = issuers.get(cause);
  const hint = hasPinnedCas
    ? `the server's certificate is not from a pinned CA${issuer === undefined ? '' : `, and names the issuer "${issuer}"`}`
    : 'to trust a private CA, set NODE_EXTRA_CA_CERTS';
  return new NoResponse(`no answer (${hint})`, { cause });
}
