// Judges a peer's certificates as upstream's programs do, with webpki. Node's own check differs where roots are linked:
// OpenSSL tries one path only, heeds the anchor's path length, and does not count self-issued certificates.
import { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { readDer } from '../../../../src/lib/encoding/der.ts';
import { parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import { DSTACK_OID } from '../../../../src/lib/x509/oids.ts';
import { pathConstraintsOf } from '../../../../src/lib/x509/path-constraints.ts';

const PURPOSES = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const;
const MAX_INTERMEDIATES = 6;

export type Chain = readonly [leaf: X509Certificate, ...others: X509Certificate[]];

/** In the order in which they were sent. */
export function peerChain(socket: TLSSocket): Chain {
  const leaf = socket.getPeerX509Certificate();
  if (leaf === undefined) throw new Error('the peer sent no certificate');
  const others = [];
  for (let next = leaf.issuerCertificate; next !== undefined; next = next.issuerCertificate) others.push(next);
  return [leaf, ...others];
}

/** Throws unless some path leads from the leaf to the anchor. Name constraints are not checked. */
export function verifyChain([leaf, ...others]: Chain, anchorPem: string, role: keyof typeof PURPOSES): void {
  const anchor = new X509Certificate(anchorPem);
  const leads = (head: X509Certificate, below: readonly X509Certificate[]): boolean => {
    const { isCa, pathLength, extendedKeyUsage } = pathConstraintsOf(parseCertificate(head.raw));
    if (isCa === (head === leaf) || extendedKeyUsage?.includes(PURPOSES[role]) === false) return false;
    if (below.length > MAX_INTERMEDIATES || below.length - 1 > (pathLength ?? Infinity)) return false;
    if (new Date() < head.validFromDate || new Date() > head.validToDate) return false;
    const path = [head, ...below];
    const signed = ({ subject, publicKey }: X509Certificate): boolean =>
      subject === head.issuer && head.verify(publicKey);
    const isNew = (one: X509Certificate): boolean => !path.some(({ publicKey }) => publicKey.equals(one.publicKey));
    return signed(anchor) || others.some((one) => isNew(one) && signed(one) && leads(one, path));
  };
  if (!leads(leaf, [])) throw new Error(`invalid ${role} certificate: no path leads to the trusted root`);
}

/** The contents of one of dstack's extensions; empty without it. */
export function extensionOf({ raw }: X509Certificate, name: keyof typeof DSTACK_OID): Buffer {
  const value = parseCertificate(raw).extensions.get(DSTACK_OID[name])?.value;
  return Buffer.from(value?.subarray(readDer(value).contentStart) ?? []);
}
