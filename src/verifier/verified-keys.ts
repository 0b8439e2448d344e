// The TLS keys of one site that have a verdict, and connections to those keys only.
import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { UrlVerifier } from '../attestation/library/url-request.js';
import { ANSWER_MS } from '../attestation/verdict/judge-url.js';
import { AppraisalError } from '../lib/errors/appraisal-error.js';
import { VerifyInputError } from '../lib/errors/verify-input-error.js';
import { certificatePem } from '../lib/x509/pem.js';
import { getEvidence, noAnswerFrom } from './get-evidence.js';

/** Collateral is valid for weeks, but a vendor may revoke a machine earlier. */
const LONGEST_VERDICT_MS = 3_600_000;
/** Each instance behind a balancer has its own key, so one request may meet several that are new. */
const MAX_CONNECTIONS = 16;

export interface VerifiedConnection {
  readonly socket: Socket;
  /** When the verdict on its key ends, in unix milliseconds. */
  readonly endsAt: number;
}

export class VerifiedKeys {
  readonly #site: URL;
  readonly #verify: UrlVerifier;
  /** The end of each key's verdict. A key is a SubjectPublicKeyInfo in hex. */
  readonly #ends = new Map<string, number>();
  readonly #verifying = new Map<string, Promise<void>>();

  /** @param verify must demand the connection */
  constructor(site: URL, verify: UrlVerifier) {
    this.#site = site;
    this.#verify = verify;
  }

  /** A new connection to a verified key, on which nothing has been sent. @throws as `verifyUrl` */
  async connect(): Promise<VerifiedConnection> {
    const { connectUnverified } = await import('../http/client/unpooled.js');
    const refusals = new Map<string, unknown>();
    for (let count = 0; count < MAX_CONNECTIONS; count++) {
      const socket = await connectUnverified(this.#site, AbortSignal.timeout(ANSWER_MS)).catch(
        noAnswerFrom(this.#site),
      );
      let isVerified = false;
      try {
        const key = keyOf(socket as TLSSocket);
        const endsAt = this.#ends.get(key) ?? 0;
        isVerified = Date.now() < endsAt;
        if (isVerified) return { socket, endsAt };
        if (refusals.has(key)) throw refusals.get(key);
        await this.#verifyOnce(key, socket).catch((error: unknown) => {
          // A site that has just renewed its certificate no longer names this key. The next connection tells.
          if (!(error instanceof AppraisalError) || error.code !== 'CONNECTION_NOT_ATTESTED') throw error;
          refusals.set(key, error);
        });
      } finally {
        if (!isVerified) socket.destroy();
      }
    }
    const problem = `${this.#site.origin} showed no verified TLS key on ${MAX_CONNECTIONS} connections in a row`;
    throw refusals.values().next().value ?? new VerifyInputError('UNAVAILABLE', problem);
  }

  /** Callers that meet the same key share one verification. */
  #verifyOnce(key: string, socket: Socket): Promise<void> {
    const verifying = this.#verifying.get(key) ?? this.#verifyOver(socket).finally(() => this.#verifying.delete(key));
    this.#verifying.set(key, verifying);
    return verifying;
  }

  /** The first request for evidence takes this connection, because another one might reach another instance. */
  async #verifyOver(socket: Socket): Promise<void> {
    const unused = [socket];
    const { tlsKey, claims } = await this.#verify((url, maxBytes) => getEvidence(url, maxBytes, unused.pop()));
    if (tlsKey === null) throw new TypeError('a verdict that demands the connection has a key');
    const now = Date.now();
    for (const [key, endsAt] of this.#ends) if (endsAt <= now) this.#ends.delete(key);
    this.#ends.set(tlsKey.spki, Math.min(Date.parse(String(claims['validUntil'])), now + LONGEST_VERDICT_MS));
  }
}

/** The key that the server has proved, as OpenSSL reads it. Given DER, Node would first look for PEM inside it. */
function keyOf(socket: TLSSocket): string {
  const { publicKey } = new X509Certificate(certificatePem(socket.getPeerCertificate().raw));
  return publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
}
