import { TOKEN_ALGORITHM, tokenJwk } from '../../lib/crypto/jwt-svid.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { TrustBundle } from './trusted-authorities.ts';

/** Characters. A token with the most and longest audiences has under 4,000. */
const MAX_TOKEN = 8192;

export interface ValidToken {
  readonly spiffeId: string;
  readonly claims: Readonly<Record<string, unknown>>;
}

/** By jose's codes. Its errors hold the claims, and so go no further. */
const REASONS: Readonly<Record<string, string>> = {
  ERR_JWT_EXPIRED: 'has expired',
  ERR_JWKS_NO_MATCHING_KEY: 'is signed by no key of this trust domain',
  ERR_JWS_SIGNATURE_VERIFICATION_FAILED: 'has a wrong signature',
  ERR_JOSE_ALG_NOT_ALLOWED: `is not signed with ${TOKEN_ALGORITHM}`,
};

/**
 * Validates a JWT-SVID of this trust domain, as section 4 of its standard says.
 * @param now unix seconds
 * @throws ServiceError INVALID_ARGUMENT
 */
export async function validateToken(
  { token, audience }: { readonly token: string; readonly audience: string },
  { trustDomain, tokenKeys }: TrustBundle,
  now: number,
): Promise<ValidToken> {
  if (audience === '') throw invalidArgument('an audience is required: name the service that got the token');
  if (token.length > MAX_TOKEN) throw invalidArgument(`the token has more than ${MAX_TOKEN} characters`);
  const [{ jwtVerify }, { createLocalJWKSet }] = await Promise.all([
    import('jose/jwt/verify'),
    import('jose/jwks/local'),
  ]);
  const keys = createLocalJWKSet({ keys: tokenKeys.map((spki) => tokenJwk(spki, 'sig')) });
  const { payload } = await jwtVerify(token, keys, {
    algorithms: [TOKEN_ALGORITHM],
    audience,
    requiredClaims: ['exp', 'sub'],
    currentDate: new Date(now * 1000),
  }).catch(({ code = '', claim }: { readonly code?: string; readonly claim?: string }) => {
    throw invalidArgument(
      `the token ${claim === 'aud' ? 'is for another audience' : (REASONS[code] ?? 'is no JWT-SVID')}`,
    );
  });
  const { sub = '' } = payload;
  if (!sub.startsWith(`spiffe://${trustDomain}/`)) throw invalidArgument('the token is of another trust domain');
  return { spiffeId: sub, claims: payload };
}
