import { X509Certificate } from 'node:crypto';
import { DstackError } from './dstack-error.ts';
import type { Peer } from './mutual-tls-types.ts';
import { type Identity, identityIn, type Svid } from './svid.ts';

/** Application ids in lower-case hex, at least one. */
export type Peers = ReadonlySet<string>;

export interface CheckedPeer extends Identity {
  /** The CA that signed its certificate. */
  readonly authority: X509Certificate;
}

/**
 * Messages name a place in the list and never its value, which may come from the wrong variable.
 * @throws TypeError
 */
export function readPeers(call: string, peers: unknown): Peers {
  if (!Array.isArray(peers) || peers.length === 0)
    throw new TypeError(`${call}: peers must be a list of application ids, with at least one`);
  const ids = Array.from(peers, (peer: unknown, index) => {
    const id = typeof peer === 'string' ? /^(?:0x)?([0-9a-f]{40})$/i.exec(peer)?.[1] : undefined;
    if (id !== undefined) return id.toLowerCase();
    const fault = (peer ?? '') === '' ? 'is missing' : 'is no application id';
    throw new TypeError(`${call}: peers[${index}] ${fault}. Give the 40 hex digits of that application's app_id`);
  });
  return new Set(ids.sort());
}

/**
 * Verifies the certificate again after TLS has, because TLS may have used an older bundle, a resumed session, or CAs that
 * the application gave its server.
 * @param der the certificate whose key the peer has proved, if any
 */
export function checkPeer(der: Uint8Array | undefined, peers: Peers, own: Svid): CheckedPeer | DstackError {
  if (der === undefined) return refusal('the peer has no certificate');
  const certificate = new X509Certificate(asPem(der));
  const authority = own.authorities.find((ca) => certificate.checkIssued(ca) && certificate.verify(ca.publicKey));
  const peer = authority && identityIn(certificate);
  if (!peer || peer.trustDomain !== own.trustDomain)
    return refusal(`the peer's certificate is no SVID of ${own.trustDomain}`);
  const now = Date.now();
  if (now < peer.notBefore || now >= peer.notAfter) return refusal(`the SVID of ${peer.spiffeId} is not valid now`);
  if (!peers.has(peer.appId)) return refusal(`${peer.spiffeId} is not among the peers that this application named`);
  return { ...peer, authority };
}

export function publicPeer({ appId, spiffeId, composeHash }: Identity): Peer {
  return { app_id: appId, spiffe_id: spiffeId, ...(composeHash !== undefined && { compose_hash: composeHash }) };
}

/** Given DER, Node first looks for PEM inside it, and would read a certificate that the peer has only quoted. */
function asPem(der: Uint8Array): string {
  const lines = Buffer.from(der)
    .toString('base64')
    .replace(/.{64}(?!$)/g, '$&\n');
  return `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`;
}

/** Other runtimes imitate `node:tls`, and may ignore an option or an event on which the peer check depends. */
export function checkRuntime(call: string): void {
  const other = ['bun', 'deno', 'workerd'].find((name) => name in process.versions);
  if (other === undefined) return;
  throw new DstackError(
    'UNSUPPORTED_RUNTIME',
    `${call} does not run on ${other}, because its peer check depends on the TLS of Node.js: run this service with node`,
  );
}

export const refusal = (message: string): DstackError => new DstackError('PEER_REFUSED', message);
