// The TLS keys of one site that have a verdict, and connections to those keys only.
import { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { UrlVerifier } from '../attestation/library/url-request.ts';
import { isReady, KeptConnection } from '../http/client/kept-connection.ts';
import { AppraisalError } from '../lib/errors/appraisal-error.ts';
import { VerifyInputError } from '../lib/errors/verify-input-error.ts';
import { certificatePem } from '../lib/x509/pem.ts';
import { connectTo, evidenceOver } from './get-evidence.ts';

/** Collateral is valid for weeks, but a vendor may revoke a machine earlier. */
const LONGEST_VERDICT_MS = 3_600_000;
/** For one request. Another is needed only if the site has changed its key, or has closed the verified connection. */
const MAX_VERIFICATIONS = 4;
/** A handshake costs far less than a quote, so this many are spent to meet a verified instance behind a balancer again. */
const MAX_SEARCHES = 64;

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
  readonly #verifying = new Map<string, Promise<Socket | null>>();

  /** @param verify must demand the connection */
  constructor(site: URL, verify: UrlVerifier) {
    this.#site = site;
    this.#verify = verify;
  }

  /** A connection to a verified key, which has carried at most requests for evidence. @throws as `verifyUrl` */
  async connect(): Promise<VerifiedConnection> {
    const refusals = new Map<string, unknown>();
    for (let verifications = 0, searches = 0; verifications < MAX_VERIFICATIONS;) {
      const socket = await connectTo(this.#site);
      let key = '';
      try {
        const known = this.#ifVerified(socket);
        if (known !== null) return known;
        if (searches-- > 0) {
          socket.destroy();
          continue;
        }
        verifications++;
        key = keyOf(socket);
        if (refusals.has(key)) throw refusals.get(key);
        const open = await this.#verifyOnce(key, socket);
        const verified = open && this.#ifVerified(open);
        if (verified !== null) return verified;
        open?.destroy();
        searches = MAX_SEARCHES;
      } catch (error) {
        socket.destroy();
        // A site that has just renewed its certificate no longer names this key. The next connection tells.
        const isUnnamed = error instanceof AppraisalError && error.code === 'CONNECTION_NOT_ATTESTED';
        if (!isUnnamed || refusals.has(key)) throw error;
        refusals.set(key, error);
      }
    }
    const problem = `${this.#site.origin} closes each verified connection, and new ones show other TLS keys`;
    throw refusals.values().next().value ?? new VerifyInputError('UNAVAILABLE', problem);
  }

  #ifVerified(socket: Socket): VerifiedConnection | null {
    const endsAt = isReady(socket) ? (this.#ends.get(keyOf(socket)) ?? 0) : 0;
    return Date.now() < endsAt ? { socket, endsAt } : null;
  }

  /**
   * Callers that meet the same key share one verification, and each keeps its own connection.
   * @returns the connection to go on with; null if the server has closed it
   */
  #verifyOnce(key: string, socket: Socket): Promise<Socket | null> {
    const shared = this.#verifying.get(key);
    if (shared !== undefined) return shared.then(() => socket);
    const verifying = this.#verifyOver(socket).finally(() => this.#verifying.delete(key));
    this.#verifying.set(key, verifying);
    return verifying;
  }

  async #verifyOver(socket: Socket): Promise<Socket | null> {
    const kept = new KeptConnection();
    try {
      const { tlsKey, claims } = await this.#verify(evidenceOver(kept, socket));
      if (tlsKey === null) throw new TypeError('a verdict that requires the connection has a key');
      const now = Date.now();
      for (const [key, endsAt] of this.#ends) if (endsAt <= now) this.#ends.delete(key);
      this.#ends.set(tlsKey.spki, Math.min(Date.parse(String(claims['validUntil'])), now + LONGEST_VERDICT_MS));
      return kept.take();
    } finally {
      kept.close();
    }
  }
}

/** The key that the server has proved, as OpenSSL reads it. Given DER, Node would first look for PEM inside it. */
function keyOf(socket: Socket): string {
  const { publicKey } = new X509Certificate(certificatePem((socket as TLSSocket).getPeerCertificate().raw));
  return publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
}
