import { jsonResponse } from '../../http/rest/json-response.ts';
import type { PlainRoute } from '../../http/rest/plain-route.ts';
import { identityBundle, type SvidDependencies } from '../identity/admit-identity.ts';
import { DISCOVERY_PATH, discoveryDocument, JWKS_PATH, jwksDocument } from '../identity/openid-documents.ts';
import { againAfterActivation } from './across-activation.ts';

/**
 * The documents of the token issuer, or no URL without one.
 * @param current those of the newest set of roots
 */
export function openidUrls(issuer: string | null, current: () => SvidDependencies): readonly PlainRoute[] {
  if (issuer === null) return [];
  return [
    {
      procedure: 'plain/openid-configuration',
      verb: 'GET',
      path: DISCOVERY_PATH,
      handle: () => jsonResponse(discoveryDocument(issuer)),
    },
    {
      procedure: 'plain/jwks',
      verb: 'GET',
      path: JWKS_PATH,
      async handle() {
        const { tokenIssuer } = await againAfterActivation(current, () => identityBundle(current()));
        return jsonResponse(jwksDocument(tokenIssuer?.keys.map(({ publicKey }) => publicKey) ?? []));
      },
    },
  ];
}
