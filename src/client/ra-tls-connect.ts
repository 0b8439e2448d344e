import type { ConnectionOptions, TLSSocket } from 'node:tls';
import { isUint8Array } from 'node:util/types';
import type { VerifiedAttestation } from '../attestation/evidence/verified.ts';
import { isError } from '../lib/errors/base.ts';
import { KmsClientError } from '../lib/errors/kms-client-error.ts';
import { avoidAddressOf, openTls } from '../http/client/open-connection.ts';
import type { OpenTransport } from '../http/client/transport.ts';
import { rootProtocol } from '../lib/x509/root-links.ts';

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
  /** Milliseconds for the connection, and again for the handshake. The lookup has a limit of its own. */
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
  const socket = await handshake(target);
  try {
    const { raw } = socket.getPeerCertificate(false);
    if (!isUint8Array(raw)) throw new KmsClientError('KMS_NOT_TRUSTED', 'missing server cert');
    const server = await target.trust.check(Uint8Array.from(raw));
    if (socket.destroyed)
      throw new KmsClientError('KMS_UNREACHABLE', `${target.host}:${target.port} closed the connection`);
    return { socket, server };
  } catch (error) {
    avoidAddressOf(socket);
    socket.destroy();
    throw error;
  }
}

async function handshake(target: RaTlsTarget): Promise<TLSSocket> {
  const { host, port, trust, askedRoot = 'current', client, openTransport, connectTimeoutMs, signal } = target;
  const tls: ConnectionOptions = {
    minVersion: 'TLSv1.3',
    ALPNProtocols: askedRoot === null ? ['http/1.1'] : ['http/1.1', rootProtocol(askedRoot)],
    ...(client === null ? {} : client),
    ...(trust.rootPem === null ? { rejectUnauthorized: false } : { ca: trust.rootPem, rejectUnauthorized: true }),
  };
  try {
    return await openTls({ host, port, scheme: 'https' }, tls, { openTransport, signal, stepMs: connectTimeoutMs });
  } catch (cause) {
    throw connectionError(host, port, cause);
  }
}

/**
 * Verification failures of OpenSSL and Node differ from network failures by their codes (Node documentation, "X509
 * certificate error codes").
 */
function connectionError(host: string, port: number, cause: unknown): KmsClientError {
  const code = isError(cause) && 'code' in cause && typeof cause.code === 'string' ? cause.code : '';
  const refused = /CERT|UNABLE_TO_|INVALID_CA|PATH_LENGTH|HOSTNAME_MISMATCH|INVALID_PURPOSE|CRL/.test(code);
  const failure = `cannot connect to ${host}:${port}`;
  if (/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/.test(code)) {
    // The cause keeps OpenSSL's code, but not its text, which names only a line of its source.
    const worded = Object.assign(new Error('it speaks no TLS, like a KMS that waits in Onboard mode'), { code });
    return new KmsClientError('KMS_UNREACHABLE', `${failure}: ${worded.message}`, { cause: worded });
  }
  return new KmsClientError(refused ? 'KMS_NOT_TRUSTED' : 'KMS_UNREACHABLE', failure, { cause });
}
