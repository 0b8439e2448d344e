// The thief of a root can sign tokens for as long as an issuer's address publishes that root's token key.
import { z } from 'zod';
import { JWKS_PATH } from '../../../kms/identity/openid-documents.ts';
import { callUrl } from '../../call-url.ts';
import { type Finding, finding } from '../finding.ts';
import type { Picture } from '../state/picture.ts';
import { serves } from '../state/replicas.ts';

const keySet = z.object({ keys: z.array(z.object({ kid: z.string() })) });

/** Returns null without an answer that shows the keys. This check grants nothing, so no certificate is verified. */
async function keyIdsAt(address: string): Promise<string[] | null> {
  try {
    const { status, body } = await callUrl(new URL(address + JWKS_PATH), { timeoutMs: 5_000, maxAnswer: 2 ** 20 });
    if (status === 404) return [];
    return keySet.parse(JSON.parse(Buffer.from(body).toString())).keys.map(({ kid }) => kid);
  } catch {
    return null;
  }
}

/** It looks only under the first root after a leak, since a later rotation leaves harmless keys there too. */
export async function publishedKeyFindings(picture: Picture): Promise<Finding[]> {
  const { fleet, firstSafeEpoch, machines, retired } = picture;
  const replica = picture.replicas.filter(serves).find(({ rootEpoch }) => rootEpoch === firstSafeEpoch);
  if (firstSafeEpoch === 0 || replica === undefined) return [];
  const all = [...machines, ...retired];
  const earlier = all.map(({ inputs }): unknown => JSON.parse(inputs['settings.core.identity.issuer'] ?? 'null'));
  // A machine that is its own issuer publishes no copy.
  const issuers = [...new Set([fleet.config.identity.issuer, ...earlier])]
    .filter((issuer) => typeof issuer === 'string')
    .filter((issuer) => !all.some(({ url }) => url === issuer));
  const safe = issuers.length === 0 ? null : await keyIdsAt(replica.url);
  const published = await Promise.all(issuers.map(keyIdsAt));
  return issuers.flatMap((issuer, at) => {
    const kids = published[at];
    if (!kids || (safe === null && kids.length > 0)) {
      // The address of an earlier issuer may be gone for good.
      const code = !kids && issuer !== fleet.config.identity.issuer ? 'NOTE' : 'NOT_CHECKED';
      const text = `It was not checked whether ${issuer} publishes a leaked token key, since ${kids ? replica.name : 'that address'} has shown no keys.`;
      return [finding(code, issuer, text)];
    }
    const text = `${issuer} still publishes a token key from before the leak, with which the thief can sign tokens. Take it down, and publish only the folder in issuer/`;
    return kids.every((kid) => safe?.includes(kid)) ? [] : [finding('TOKEN_KEYS_NOT_PUBLISHED', issuer, text)];
  });
}
