// Decides whether one CA can vouch for a quorum of a chain's endpoints (spec/chain.md section 3.1).
import { X509Certificate } from 'node:crypto';
import { isLoopbackUrl } from '../../lib/encoding/loopback.ts';
import type { ChainConfig } from './chain-config.ts';

/** Maps the organisation (`O`) in a certificate to a text that is equal for all organisations of one owner. */
export type OwnerOf = (organisation: string) => string;

/** Certificates that have a mark in common count as one CA. */
interface Authority {
  readonly marks: ReadonlySet<string>;
  /** Of the endpoints that pin it. */
  readonly origins: ReadonlySet<string>;
}

/** The origins of a quorum, or more, that pin one CA; null where no CA has that many. */
export function sharedCa(
  { providerCas, quorum }: ChainConfig,
  ownerOf: OwnerOf = (name) => name,
): readonly string[] | null {
  let authorities: readonly Authority[] = [];
  for (const [text, pems] of providerCas) {
    const url = new URL(text);
    if (isLoopbackUrl(url)) continue;
    for (const pem of pems)
      authorities = including(authorities, marksOf(new X509Certificate(pem), ownerOf), url.origin);
  }
  const shared = authorities.find(({ origins }) => origins.size >= quorum);
  return shared === undefined ? null : [...shared.origins];
}

function including(known: readonly Authority[], marks: readonly string[], origin: string): readonly Authority[] {
  const same = known.filter((other) => marks.some((mark) => other.marks.has(mark)));
  const merged = {
    marks: new Set([...marks, ...same.flatMap((other) => [...other.marks])]),
    origins: new Set([...same.flatMap((other) => [...other.origins]), origin]),
  };
  return [...known.filter((other) => !same.includes(other)), merged];
}

/** The issuer counts too: what it has signed can vouch for every endpoint that pins it. */
function marksOf({ publicKey, subject = '', issuer = '' }: X509Certificate, ownerOf: OwnerOf): readonly string[] {
  const organisations = [...`${subject}\n${issuer}`.matchAll(/^O=(.+)$/gm)].map(
    ([, name = '']) => `organisation ${ownerOf(name)}`,
  );
  const key = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
  return [`key ${key}`, `name ${subject}`, `name ${issuer}`, ...organisations];
}
