// The ends in a chain of TLS certificates. OpenSSL reads them, since they may be of any kind that it accepts.
import { X509Certificate } from 'node:crypto';
import { type DetailedPeerCertificate, getCACertificates, type TLSSocket } from 'node:tls';
import { type Ending, type EndingKind, unknownEnding } from '../../lib/x509/ending.ts';

const MAX_CHAIN = 16;
const BLOCK = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

export interface CertificatePath {
  /** From the leaf upwards. */
  readonly certificates: readonly X509Certificate[];
  /** null if the path leads to none. */
  readonly anchor: X509Certificate | null;
}

/** @throws for a certificate that OpenSSL cannot read */
export const certificatesIn = (pem: string): readonly X509Certificate[] =>
  (pem.match(BLOCK) ?? []).map((block) => new X509Certificate(block));

let parsed = { pems: [] as readonly string[], certificates: [] as readonly X509Certificate[] };

/** The CAs that count where none is named. */
export function defaultCas(): readonly X509Certificate[] {
  const pems = getCACertificates('default');
  if (pems !== parsed.pems) parsed = { pems, certificates: pems.flatMap(certificatesIn) };
  return parsed.certificates;
}

export const isRoot = (certificate: X509Certificate): boolean => certificate.checkIssued(certificate);

export function endingOf(kind: EndingKind, of: string, { validFromDate, validToDate }: X509Certificate): Ending {
  const end = validToDate.getTime() / 1000;
  return { kind, of, end, lifetime: end - validFromDate.getTime() / 1000 };
}

/**
 * The path that lasts longest. Like OpenSSL's, it ends at the first anchor, so a cross-signature above that is no part of it.
 * @param chain the leaf, and then possible issuers in any order
 */
export function pathOf(chain: readonly X509Certificate[], anchors: readonly X509Certificate[]): CertificatePath {
  const certificates: X509Certificate[] = [];
  for (let at = chain[0]; at !== undefined && certificates.length < MAX_CHAIN;) {
    certificates.push(at);
    const anchor = issuerOf(at, anchors);
    if (anchor !== undefined) return { certificates, anchor };
    at = issuerOf(
      at,
      chain.filter((one) => !isRoot(one) && !certificates.includes(one)),
    );
  }
  return { certificates, anchor: null };
}

function issuerOf(certificate: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate | undefined {
  return candidates
    .filter(
      (one) => one.raw.equals(certificate.raw) || (certificate.checkIssued(one) && certificate.verify(one.publicKey)),
    )
    .toSorted((a, b) => b.validToDate.getTime() - a.validToDate.getTime())[0];
}

/** The certificates that a server has shown. Closes the connection. */
export function takeChain(socket: TLSSocket): ShownChain {
  const chain: X509Certificate[] = [];
  let at: Partial<DetailedPeerCertificate> | undefined = socket.getPeerCertificate(true);
  for (; at?.raw !== undefined && chain.length < MAX_CHAIN; at = at.issuerCertificate) {
    chain.push(new X509Certificate(at.raw));
    if (at.issuerCertificate === at) break;
  }
  socket.destroySoon();
  return { chain, isVerified: socket.authorized };
}

export interface ShownChain {
  readonly chain: readonly X509Certificate[];
  readonly isVerified: boolean;
}

/** The ends of a server's certificate, its intermediates and its CA. */
export function serverEndings(
  server: 'policy' | 'provider' | 'database',
  of: string,
  { chain, isVerified }: ShownChain,
  anchors: readonly X509Certificate[],
): readonly Ending[] {
  // Node cannot list the CAs of OpenSSL's own store, but adds the one that it has used to the chain.
  const { certificates, anchor } = pathOf(chain, isVerified && anchors.length === 0 ? chain.filter(isRoot) : anchors);
  const kind = `${server}-certificate` as const;
  if (anchor === null && !isVerified) return [unknownEnding(kind, of, 'it is not from a CA that is trusted for it')];
  const hasCa = anchor !== null && !certificates.some(({ raw }) => raw.equals(anchor.raw));
  return [
    ...certificates.map((one) => endingOf(kind, of, one)),
    ...(hasCa ? [endingOf(`${server}-ca`, of, anchor)] : []),
  ];
}
