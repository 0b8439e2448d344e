// The two documents from which a relying party learns the keys of tokens (spec/identity.md section 5).
import { TOKEN_ALGORITHM, tokenJwk } from '../../lib/crypto/jwt-svid.ts';

/** Paths below the issuer's URL. */
export const DISCOVERY_PATH = '/.well-known/openid-configuration';
export const JWKS_PATH = '/.well-known/jwks.json';

/** Every claim that a token can have. */
export const CLAIMS = [
  'iss',
  'sub',
  'aud',
  'iat',
  'exp',
  'jti',
  'compose_hash',
  'os_image_hash',
  'instance_id',
  'platform',
  'tcb_status',
] as const;

/** OpenID Connect Discovery 1.0 section 3. */
export function discoveryDocument(issuer: string): Readonly<Record<string, unknown>> {
  return {
    issuer,
    jwks_uri: issuer + JWKS_PATH,
    // Required, although nobody logs in here and nothing answers it. Only the implicit grant needs no token endpoint.
    authorization_endpoint: `${issuer}/no-login`,
    grant_types_supported: ['implicit'],
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: [TOKEN_ALGORITHM],
    claims_supported: CLAIMS,
  };
}

/** @param keys SubjectPublicKeyInfo of each, DER */
export function jwksDocument(keys: readonly Uint8Array[]): Readonly<Record<string, unknown>> {
  return { keys: keys.map((spki) => tokenJwk(spki, 'sig')) };
}
