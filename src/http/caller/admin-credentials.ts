import { timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { sha256 } from '../../lib/crypto/sha256.ts';

/** Says whether a user of the htpasswd file has this password; `busy` when it was not checked. */
export type PasswordCheck = (user: string, password: string) => Promise<boolean | 'busy'>;

export interface AdminCredentials {
  /** null without a token. */
  readonly token: string | null;
  /** SHA-256 of another token, in hex; null without. */
  readonly tokenHash: string | null;
  /** null without an htpasswd file. */
  readonly checkPassword: PasswordCheck | null;
}

/**
 * Whether a request comes from an administrator (notes/kms.md section 18). `Authorization: Bearer` decides either way;
 * scheme words are case-sensitive.
 */
export async function isAdministrator(
  headers: IncomingHttpHeaders,
  { token, tokenHash, checkPassword }: AdminCredentials,
  minTokenLength = 0,
): Promise<boolean | 'busy'> {
  const isToken = (text: string): boolean =>
    text.length >= minTokenLength &&
    ((token !== null && hasDigest(text, sha256(token))) ||
      (tokenHash !== null && hasDigest(text, Buffer.from(tokenHash, 'hex'))));
  const given = headers['x-admin-token'];
  if (typeof given === 'string' && isToken(given)) return true;
  const authorization = headers.authorization ?? '';
  if (authorization.startsWith('Bearer ')) return isToken(authorization.slice('Bearer '.length));
  if (!authorization.startsWith('Basic ')) return false;
  const [, user, password] =
    /^([^:]*):(.*)$/s.exec(Buffer.from(authorization.slice('Basic '.length), 'base64').toString('utf8')) ?? [];
  if (user === undefined || password === undefined) return false;
  if (isToken(password) || (password === '' && isToken(user))) return true;
  return checkPassword !== null && checkPassword(user, password);
}

/** Compares digests, so that the time taken says nothing about the secret, its length included. */
function hasDigest(text: string, expected: Uint8Array): boolean {
  return timingSafeEqual(sha256(text), expected);
}
