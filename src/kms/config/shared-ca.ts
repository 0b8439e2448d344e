// Decides whether one CA can vouch for a quorum of a chain's endpoints (spec/chain.md section 3.1).
import { X509Certificate } from 'node:crypto';
import { getCACertificates } from 'node:tls';
import { isLoopbackUrl } from '../../lib/encoding/loopback.js';
import type { ChainConfig } from './chain-config.js';

export const SHARED_CHAIN_CA = {
  says: "one CA can vouch for a quorum of the chain's endpoints, so whoever gets its certificates for their names can decide who gets keys",
  remedy:
    'give each entry of core.auth_api.chain.rpc_urls a ca, and choose providers whose CAs belong to different organisations',
} as const;

const LEGAL_FORM = /\b(the|inc|llc|ltd|limited|corp|corporation|co|gmbh|ag|nv|sa)\b/g;

/**
 * Names under which one organisation holds roots, or has had its own signed. A longer list would stop the start of a
 * released configuration, so additions need a new edition of the profile.
 */
const RELATED: readonly RegExp[] = [
  /^(internetsecurityresearchgroup|isrg|letsencrypt)$/,
  /^(googletrustservices|globalsign)$/,
  /^(amazon|starfieldtechnologies|godaddycom|godaddygroup)$/,
  /^(sectigo|comodoca|usertrustnetwork|zerossl)$/,
  /^(digicert|quovadis|baltimore)$/,
];

/** Certificates that have a mark in common count as one CA. */
interface Authority {
  readonly marks: ReadonlySet<string>;
  /** Of the endpoints that pin it. */
  readonly origins: ReadonlySet<string>;
  readonly hasOnlyRoots: boolean;
}

/** The origins of a quorum, or more, for which one CA can vouch; null where no CA can. */
export function sharedCa({ rpcUrls, providerCas, quorum }: ChainConfig): readonly string[] | null {
  const unpinned: string[] = [];
  let authorities: readonly Authority[] = [];
  for (const text of rpcUrls) {
    const url = new URL(text);
    if (url.protocol !== 'https:' || isLoopbackUrl(url)) continue;
    const pems = providerCas.get(text);
    if (pems === undefined) unpinned.push(url.origin);
    for (const pem of pems ?? []) authorities = including(authorities, new X509Certificate(pem), url.origin);
  }
  if (unpinned.length >= quorum) return unpinned;
  for (const authority of authorities) {
    if (authority.origins.size >= quorum) return [...authority.origins];
    const origins = [...authority.origins, ...unpinned];
    if (origins.length >= quorum && !isPrivate(authority)) return origins;
  }
  return null;
}

function including(known: readonly Authority[], certificate: X509Certificate, origin: string): readonly Authority[] {
  const marks = marksOf(certificate);
  const same = known.filter((other) => marks.some((mark) => other.marks.has(mark)));
  const merged = {
    marks: new Set([...marks, ...same.flatMap((other) => [...other.marks])]),
    origins: new Set([...same.flatMap((other) => [...other.origins]), origin]),
    hasOnlyRoots: certificate.verify(certificate.publicKey) && same.every((other) => other.hasOnlyRoots),
  };
  return [...known.filter((other) => !same.includes(other)), merged];
}

/** The issuer counts too: what it has signed can vouch for every endpoint that pins it. */
function marksOf({ publicKey, subject = '', issuer = '' }: X509Certificate): readonly string[] {
  const organisations = [...`${subject}\n${issuer}`.matchAll(/^O=(.+)$/gm)].map(([, name = '']) => {
    const plain = name
      .toLowerCase()
      .replaceAll(LEGAL_FORM, '')
      .replaceAll(/[^\p{L}\p{N}]/gu, '');
    return `organisation ${RELATED.find((names) => names.test(plain))?.source ?? plain}`;
  });
  const key = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
  return [`key ${key}`, `name ${subject}`, `name ${issuer}`, ...organisations];
}

/** Whoever has signed an intermediate may have been signed by a public CA in turn, so only a root can be known as private. */
function isPrivate({ marks, hasOnlyRoots }: Authority): boolean {
  const trusted = new Set([...getCACertificates('bundled'), ...getCACertificates('default')]);
  return hasOnlyRoots && ![...trusted].some((pem) => marksOf(new X509Certificate(pem)).some((mark) => marks.has(mark)));
}
