import { verifyEd25519 } from '../lib/crypto/ed25519.ts';
import { JsonFields } from '../lib/encoding/json-fields.ts';
import { ServiceError } from '../lib/errors/service-error.ts';

/** Whose tokens count. */
export interface TokenIssuers {
  /** The application, lower-case hex: it issues tokens too, and every token is for it. */
  readonly appId: string;
  /** Ed25519 keys of 32 bytes by issuer. */
  readonly keys: ReadonlyMap<string, readonly Uint8Array[]>;
}

/** `{"alg":"EdDSA","typ":"JWT"}` is the only header, so it is compared and not read. */
const SHAPE = /^(eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCJ9\.([\w-]+))\.([\w-]{86})$/;
/** Seconds that clocks may differ. */
const SKEW = 30;

/** The issuer's name for tokens that the application signs itself. */
export function ownIssuer(appId: string): string {
  return `dstack:guest-api:${appId}`;
}

/**
 * The scopes that a token gives (notes/guest-api-v1.md section 11). HTTP limits its length.
 * @param now Unix seconds
 * @throws ServiceError UNAUTHORIZED, with what is wrong
 */
export function scopesOfToken(token: string, { appId, keys }: TokenIssuers, now: number): readonly string[] {
  const [, signed = '', payload = '', signature = ''] = SHAPE.exec(token) ?? [];
  if (signed === '') throw refused('is not a JWT with EdDSA');
  const text = Buffer.from(payload, 'base64url').toString('utf8');
  const claims = JsonFields.parse(text, 'claims', null, refused);
  const issuer = claims.string('iss');
  const audience = claims.string('aud');
  const issuedAt = claims.integer('iat', Number.MAX_SAFE_INTEGER);
  const end = claims.integer('exp', Number.MAX_SAFE_INTEGER);
  const scope = claims.optionalString('scope') ?? '';

  const known = keys.get(issuer);
  if (known === undefined) throw refused('is of an unknown issuer');
  const bytes = Buffer.from(signature, 'base64url');
  if (!known.some((key) => verifyEd25519(bytes, Buffer.from(signed), key))) throw refused('has a wrong signature');
  if (audience !== appId) throw refused('is for another application');
  if (end < now - SKEW) throw refused('has expired');
  if (issuedAt > now + SKEW) throw refused('is of the future: compare the clocks');
  return scope.split(' ').filter((name) => name !== '');
}

function refused(detail: string): ServiceError {
  return new ServiceError('UNAUTHORIZED', `the token ${detail}`);
}
