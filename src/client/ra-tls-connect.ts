import type { Socket } from 'node:net';
import { connect as tlsConnect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import type { VerifiedAttestation } from '../attestation/evidence/verified.js';
import { KmsClientError } from '../lib/errors/kms-client-error.js';
import { serverName } from '../http/client/unpooled.js';
import { EACH_ADDRESS, type OpenTransport } from '../http/client/transport.js';
import { rootProtocol } from '../lib/x509/root-links.js';

/** How the server must prove itself. */
export interface ServerTrust {
  /** PEM of the only root accepted; the host name must match too. null: any certificate (see `createKmsClient`). */
  readonly rootPem: string | null;
  /**
   * Judges the server's certificate (DER) after the handshake, before any byte is sent. Throws to refuse; returns the
   * verified evidence.
   */
  readonly check: (certificate: Uint8Array) => Promise<VerifiedAttestation | null>;
}

export interface RaTlsTarget {
  readonly host: string;
  readonly port: number;
  readonly trust: ServerTrust;
  /** Which of its roots the KMS is asked to show: a pin, by default the current one, or null for that of its address. */
  readonly askedRoot?: Uint8Array | 'current' | null | undefined;
  /** PEM pair shown to the server, or null. */
  readonly client: { readonly key: string; readonly cert: string } | null;
  /** Default: TCP. The certificate must name `host` either way. */
  readonly openTransport?: OpenTransport | undefined;
  /** Milliseconds for connection, handshake and verification of chain and name. */
  readonly connectTimeoutMs: number;
  readonly signal: AbortSignal;
}

export interface RaTlsConnection {
  readonly socket: TLSSocket;
  /** Verified evidence from the server's certificate; null without attestation. */
  readonly server: VerifiedAttestation | null;
}

/**
 * Opens a TLS 1.3 connection and returns it only when the server has been verified. With `rejectUnauthorized: false`
 * Node does not check host names, and it never checks dstack's certificate extensions.
 * @throws KmsClientError KMS_UNREACHABLE, KMS_NOT_TRUSTED; whatever `trust.check` throws
 */
export async function raTlsConnect(target: RaTlsTarget): Promise<RaTlsConnection> {
  const socket = await handshake(target, await transportOf(target));
  try {
    const { raw } = socket.getPeerCertificate(false);
    if (!(raw instanceof Uint8Array)) throw new KmsClientError('KMS_NOT_TRUSTED', 'missing server cert');
    const server = await target.trust.check(Uint8Array.from(raw));
    if (socket.destroyed)
      throw new KmsClientError('KMS_UNREACHABLE', `${target.host}:${target.port} closed the connection`);
    return { socket, server };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** null for TCP. */
async function transportOf({ host, port, openTransport, signal }: RaTlsTarget): Promise<Socket | null> {
  try {
    return openTransport === undefined ? null : await openTransport({ host, port, scheme: 'https' }, signal);
  } catch (cause) {
    throw connectionError(host, port, cause);
  }
}

function handshake(
  { host, port, trust, askedRoot = 'current', client, connectTimeoutMs, signal }: RaTlsTarget,
  transport: Socket | null,
): Promise<TLSSocket> {
  const options: ConnectionOptions = {
    host,
    port,
    ...EACH_ADDRESS,
    ...serverName(host),
    minVersion: 'TLSv1.3',
    ALPNProtocols: askedRoot === null ? ['http/1.1'] : ['http/1.1', rootProtocol(askedRoot)],
    ...(transport === null ? {} : { socket: transport }),
    ...(client === null ? {} : client),
    ...(trust.rootPem === null ? { rejectUnauthorized: false } : { ca: trust.rootPem, rejectUnauthorized: true }),
  };
  return new Promise((resolve, reject) => {
    const socket = tlsConnect(options);
    const timer = setTimeout(() => fail(new Error(`no connection in ${connectTimeoutMs} ms`)), connectTimeoutMs);
    const fail = (cause: unknown): void => {
      done();
      socket.destroy();
      reject(connectionError(host, port, cause));
    };
    const aborted = (): void => fail(signal.reason);
    const done = (): void => {
      clearTimeout(timer);
      signal.removeEventListener('abort', aborted);
      socket.removeListener('error', fail);
      // The socket outlives this function; an error nobody waits for must not end the process.
      socket.on('error', () => undefined);
    };
    signal.addEventListener('abort', aborted);
    socket.once('error', fail);
    socket.once('secureConnect', () => {
      done();
      resolve(socket);
    });
    if (signal.aborted) aborted();
  });
}

/**
 * Verification failures of OpenSSL and Node differ from network failures by their codes (Node documentation, "X509
 * certificate error codes").
 */
function connectionError(host: string, port: number, cause: unknown): KmsClientError {
  const code = cause instanceof Error && 'code' in cause && typeof cause.code === 'string' ? cause.code : '';
  const refused = /CERT|UNABLE_TO_|INVALID_CA|PATH_LENGTH|HOSTNAME_MISMATCH|INVALID_PURPOSE|CRL/.test(code);
  const isCleartext = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(code);
  const why = isCleartext ? ': it speaks no TLS, like a KMS that waits in Onboard mode' : '';
  return new KmsClientError(
    refused ? 'KMS_NOT_TRUSTED' : 'KMS_UNREACHABLE',
    `cannot connect to ${host}:${port}${why}`,
    {
      cause,
    },
  );
}
