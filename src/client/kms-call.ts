import { JsonFields } from '../lib/encoding/json-fields.ts';
import { isError } from '../lib/errors/base.ts';
import { ConfigError } from '../lib/errors/config-error.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { prpcCall } from './prpc-call.ts';
import { avoidAddressOf, isOutdated } from '../http/client/open-connection.ts';
import { defaultRoute } from '../http/client/route.ts';
import type { OpenTransport } from '../http/client/transport.ts';
import type { ClientCertificate } from './temp-ca-certificate.ts';
import { bindKmsSession, type KmsSession, type KmsSessionOptions, tryToBind } from './kms-session.ts';
import { raTlsConnect, type RaTlsConnection, type RaTlsTarget } from './ra-tls-connect.ts';
import type { KmsMethod, RequestOf, ResponseOf } from './messages.ts';

const CONNECT_TIMEOUT_MS = 5_000;

export interface KmsCallOptions extends KmsSessionOptions, Pick<RaTlsTarget, 'askedRoot'> {
  /** Base URL with or without a trailing `/prpc`, https. */
  readonly url: string;
  /** Opens the connections; by default as `HTTPS_PROXY` and `NO_PROXY` say. */
  readonly openTransport?: OpenTransport | undefined;
  /** Milliseconds; notes/guest-agent.md section 13.1 unless given. */
  readonly connectTimeoutMs?: number | undefined;
}

/** How both ends of one connection prove themselves. */
export interface KmsCallSession extends Pick<RaTlsTarget, 'trust'> {
  readonly client: ClientCertificate | null;
  /**
   * True to bind the session before the call. With "if possible" only the client proves itself, which costs the KMS no
   * quote, and the call is made unbound where that fails.
   */
  readonly bind: boolean | 'if possible';
  /** Bearer token, sent once `trust` has accepted the server. */
  readonly token?: string | undefined;
  /** True to hold the token back until the server has proved the session, which a stolen TLS key cannot. */
  readonly tokenAfterProof?: boolean;
  /** Where the connection waits for the next call with the same session, in place of being closed. */
  readonly keep?: KeptConnection | undefined;
}

export interface KeptConnection {
  idle: RaTlsConnection | null;
}

/** One call, by default on a connection of its own; `body` is snake_case JSON with hex bytes. */
export type KmsCall = <Name extends KmsMethod>(
  method: Name,
  body: RequestOf<Name>,
  session: KmsCallSession,
  signal: AbortSignal,
) => Promise<ResponseOf<Name>>;

/**
 * Calls to the KMS at `url`. Each may throw KmsClientError and what the session's `trust.check` throws.
 * @throws ConfigError CONFIG_INVALID unless `url` is an https URL
 */
export function createKmsCall(options: KmsCallOptions): KmsCall {
  const { host, hostname, port, pathname } = baseUrl(options.url);
  const { openTransport = defaultRoute() } = options;
  const call: KmsCall = async (method, body, { trust, client, bind, token, tokenAfterProof = false, keep }, signal) => {
    const idle = takeIdle(keep);
    const { socket, server } =
      idle ??
      (await raTlsConnect({
        host: hostname.replace(/^\[|\]$/g, ''),
        port: port === '' ? 443 : Number(port),
        trust,
        askedRoot: options.askedRoot,
        client,
        openTransport,
        connectTimeoutMs: options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS,
        signal,
      }));
    const send = async (
      name: KmsMethod,
      message: object,
      keepOpen: boolean,
      bearer: string | undefined,
    ): Promise<JsonFields> =>
      new JsonFields(
        await prpcCall({ socket, keepOpen, host, path: `${pathname}/${name}`, body: message, signal, token: bearer }),
        name,
        (detail) => new KmsClientError('KMS_ANSWER_INVALID', detail),
      );
    const withToken: KmsSession['call'] = (name, message) => send(name, message, true, token);
    try {
      if (bind === 'if possible' && client !== null) {
        if (!(await tryToBind({ socket, signal, call: withToken }, client.spki, options.evidence)))
          return await call(method, body, { trust, client, bind: false, token }, signal);
      } else if (bind) {
        const clientSpki = client === null ? null : client.spki;
        const withoutToken: KmsSession['call'] = (name, message) =>
          send(name, message, true, undefined).catch((error: unknown) => {
            throw error instanceof KmsClientError && error.kmsCode === 'UNAUTHORIZED' ? wantsTokenFirst(host) : error;
          });
        const callUnproved = token && tokenAfterProof ? withoutToken : withToken;
        await bindKmsSession({ socket, server, clientSpki, call: withToken, callUnproved, signal }, options);
      }
      const response = await send(method, body, keep !== undefined, token);
      if (keep && !signal.aborted) keep.idle = { socket, server };
      return response;
    } catch (error) {
      // A name may stand for several replicas, and the next one may answer or know better.
      avoidAddressOf(socket);
      throw error;
    } finally {
      if (keep?.idle?.socket !== socket) socket.destroy();
    }
  };
  // A broken connection is tried once more: no call to a KMS does harm when it is repeated.
  return (method, body, session, signal) => {
    const mayHaveClosed = Boolean(session.keep?.idle);
    return call(method, body, session, signal).catch((error: unknown) => {
      if (signal.aborted || (!isReset(error) && !mayHaveClosed)) throw error;
      return call(method, body, session, signal);
    });
  };
}

function takeIdle(keep: KeptConnection | undefined): RaTlsConnection | null {
  if (keep === undefined || keep.idle === null) return null;
  const { idle } = keep;
  keep.idle = null;
  if (!isOutdated(idle.socket)) return idle;
  idle.socket.destroy();
  return null;
}

function wantsTokenFirst(host: string): KmsClientError {
  return new KmsClientError(
    'KMS_NOT_TRUSTED',
    `${host} wants the admin token before it has proved the session, so none was sent`,
    { kmsCode: 'UNAUTHORIZED' },
  );
}

function isReset(error: unknown): boolean {
  return (
    error instanceof KmsClientError &&
    isError(error.cause) &&
    'code' in error.cause &&
    error.cause.code === 'ECONNRESET'
  );
}

/** @throws ConfigError */
export function baseUrl(url: string): URL {
  if (/^https:/i.test(url) && !URL.canParse(url))
    throw new ConfigError('CONFIG_INVALID', `KMS URL ${url} has no valid host or port`);
  if (!URL.canParse(url) || new URL(url).protocol !== 'https:')
    throw new ConfigError('CONFIG_INVALID', `KMS URL ${url} must be https`);
  const parsed = new URL(url);
  const path = parsed.pathname.replace(/\/+$/, '');
  parsed.pathname = path.endsWith('/prpc') ? path : `${path}/prpc`;
  return parsed;
}
