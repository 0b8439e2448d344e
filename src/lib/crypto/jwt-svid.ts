// The parts of JWT-SVIDs that the KMS and its clients share (spec/identity.md section 4).
import { equalBytes, uint32 } from '../encoding/bytes.ts';
import { invalidArgument } from '../errors/service-error.ts';
import { pointFromSpki } from './p256-encoding.ts';
import { base64url, p256Jwk } from './p256-public-key.ts';
import { sha256 } from './sha256.ts';

export const TOKEN_ALGORITHM = 'ES256';
/** Prefix of the message with which the secp256k1 root endorses a token key. */
export const TOKEN_KEY_PREFIX = 'dstack-identity-jwt-v1';

export const NO_ISSUER =
  'the KMS issues no tokens: that needs dstack-node, with core.identity.issuer in its configuration';

const MAX_AUDIENCES = 8;
export const AUDIENCE = { form: /^[!-~]{1,256}$/, words: '1 to 256 ASCII characters without spaces' };

/** @throws ServiceError INVALID_ARGUMENT */
export function checkAudiences(audiences: readonly string[]): void {
  if (audiences.length === 0 || audiences.includes(''))
    throw invalidArgument('an audience is required: name the service that will get the token');
  if (audiences.length > MAX_AUDIENCES) throw invalidArgument(`a token has at most ${MAX_AUDIENCES} audiences`);
  if (!audiences.every((audience) => AUDIENCE.form.test(audience)))
    throw invalidArgument(`an audience must be ${AUDIENCE.words}`);
}

/** In the clear and not inside the hash, so that an agent can refuse such evidence to a caller that may have no tokens. */
const TAG = Buffer.from('dstack-jwt-svid-v1:'.padEnd(32, '\0'));

/** Report data of a request for a JWT-SVID. The evidence gets nothing else, and no token for other audiences. */
export function tokenReportData(challenge: Uint8Array, audiences: readonly string[]): Uint8Array {
  const parts = [challenge, ...audiences.map((audience) => Buffer.from(audience))];
  return Buffer.concat([TAG, sha256(Buffer.concat(parts.flatMap((part) => [uint32(part.length), part])))]);
}

export function isTokenReportData(reportData: Uint8Array): boolean {
  return equalBytes(reportData.subarray(0, TAG.length), TAG);
}

export interface TokenJwk extends ReturnType<typeof p256Jwk> {
  /** The thumbprint of RFC 7638. */
  readonly kid: string;
  readonly alg: string;
  readonly use: string;
}

/**
 * @param use `sig` for OpenID Connect, whose verifiers skip keys of any other use, and `jwt-svid` for SPIFFE
 * @throws KeyMaterialError PUBLIC_KEY_INVALID
 */
export function tokenJwk(spki: Uint8Array, use: 'sig' | 'jwt-svid'): TokenJwk {
  const { crv, kty, x, y } = p256Jwk(pointFromSpki(spki).subarray(1));
  return { kty, use, alg: TOKEN_ALGORITHM, kid: base64url(sha256(JSON.stringify({ crv, kty, x, y }))), crv, x, y };
}
