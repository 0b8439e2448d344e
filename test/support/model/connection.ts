// TLS to a replica, with certificate paths built as upstream's programs build them.
import type { X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContext } from 'node:tls';
import { verifyP256 } from '../../../src/lib/crypto/p256.ts';
import { equalBytes } from '../../../src/lib/encoding/bytes.ts';
import { type Certificate, parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { pathConstraintsOf } from '../../../src/lib/x509/path-constraints.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { type Message, openSession, type SessionClient } from '../session-client.ts';

/** Why a guest or the gateway does not go on. Any other error is a fault of the test. */
export class Stopped extends Error {}

export function demand(holds: unknown, otherwise: string): asserts holds {
  if (!holds) throw new Stopped(otherwise);
}

/** null if `work` succeeds, else why it stopped. */
export async function failureOf(work: () => unknown): Promise<string | null> {
  try {
    await work();
    return null;
  } catch (error) {
    if (error instanceof Stopped) return error.message;
    throw error;
  }
}

/** Leaf first. */
export type Chain = readonly Certificate[];

export const certificateOf = (pem: unknown): Certificate =>
  parseCertificate(parsePemChain(String(pem), 1)[0] as Uint8Array);

/** webpki's limit. */
const MAX_INTERMEDIATES = 6;

/**
 * As webpki: any path through the presented certificates, within the path length of each intermediate, and whatever the
 * anchor's own constraints are. OpenSSL neither backtracks nor counts self-issued certificates. Dates are not checked.
 */
export function leadsTo([last, ...others]: Chain, anchor: Certificate, intermediates = 0): boolean {
  if (last === undefined) return false;
  const hasSigned = ({ subjectRaw, spki }: Certificate): boolean =>
    equalBytes(subjectRaw, last.issuerRaw) && verifyP256(spki, last.tbs, last.signature);
  if (hasSigned(anchor)) return true;
  return others.some((issuer) => {
    const { isCa, pathLength } = pathConstraintsOf(issuer);
    if (!isCa || intermediates >= MAX_INTERMEDIATES || intermediates > (pathLength ?? Infinity)) return false;
    return hasSigned(issuer) && leadsTo([issuer, ...others.filter((one) => one !== issuer)], anchor, intermediates + 1);
  });
}

export interface Address {
  readonly port: number;
  /** Sent as SNI. */
  readonly host: string;
  readonly token?: string;
}

export const USUAL_HOST = 'localhost';
export const hostOfRoot = (epoch: number): string => `root-${epoch}.${USUAL_HOST}`;

export interface Connection extends SessionClient {
  /** @throws Stopped with the text of a refusal */
  get(method: string, message?: Message): Promise<Record<string, unknown>>;
  /** The server's certificates. @throws Stopped unless they are for the host's name */
  shown(): Chain;
}

const ANONYMOUS = createSecureContext();

/** Always a new connection, because the root that a KMS shows is chosen in the handshake. */
export async function connected<T>(
  { port, host, ...admin }: Address,
  client: SecureContext | null,
  use: (connection: Connection) => Promise<T>,
): Promise<T> {
  const tls = { host: '127.0.0.1', servername: host, secureContext: client ?? ANONYMOUS, ...admin };
  const session = await openSession('prpc over HTTP/1.1', port, null, tls);
  return use({
    ...session,
    async get(method, message) {
      const { status, json } = await session.call(method, message);
      demand(status === 200, `${method}: ${String(json['error'])}`);
      return json;
    },
    shown() {
      const leaf = session.socket.getPeerX509Certificate();
      demand(leaf?.checkHost(host, { subject: 'never' }), `the certificate of the KMS is not for ${host}`);
      const chain: Certificate[] = [];
      for (let one: X509Certificate | undefined = leaf; one !== undefined; one = one.issuerCertificate)
        chain.push(parseCertificate(one.raw));
      return chain;
    },
  }).finally(session.close);
}
