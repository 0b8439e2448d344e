// The member `site` of a response (spec/signed-data.md section 6).
import { type InclusionProof, MAX_SITE_CHALLENGES, MAX_SITE_KEYS } from '../../lib/crypto/site-statement.ts';
import { isJsonObject } from '../../lib/encoding/json-fields.ts';
import { badField } from './answer-fields.ts';

const MAX_PATH = Math.log2(MAX_SITE_CHALLENGES);
const MEMBERS = ['keys', 'size', 'index', 'path'];
const HASH = /^[\da-f]{64}$/i;

/** The keys and the proof in a response. They are unverified until the report data have been compared. */
export interface Site extends InclusionProof {
  /** The SHA-256 of each SubjectPublicKeyInfo. */
  readonly keys: readonly Uint8Array[];
}

/**
 * @param answer its JSON
 * @returns null without a statement. An application may have used the name for something of its own
 * @throws VerifyInputError INPUT_UNREADABLE
 */
export function siteIn(answer: unknown): Site | null {
  const site = isJsonObject(answer) ? answer['site'] : null;
  if (!isJsonObject(site) || !MEMBERS.some((name) => name in site)) return null;
  const size = numberOf(site['size'], 'size', 1, MAX_SITE_CHALLENGES);
  return {
    keys: hashesOf(site['keys'], 'keys', MAX_SITE_KEYS),
    size,
    index: numberOf(site['index'], 'index', 0, size - 1),
    path: hashesOf(site['path'], 'path', MAX_PATH),
  };
}

function numberOf(given: unknown, name: string, least: number, most: number): number {
  const value = given ?? 0;
  if (typeof value === 'number' && Number.isInteger(value) && value >= least && value <= most) return value;
  throw badField(`site.${name}`, `is not a whole number of ${least} to ${most}`);
}

function hashesOf(given: unknown, name: string, most: number): readonly Uint8Array[] {
  const list = given ?? [];
  const isHash = (item: unknown): item is string => typeof item === 'string' && HASH.test(item);
  if (Array.isArray(list) && list.length <= most && list.every(isHash))
    return list.map((item) => Uint8Array.from(Buffer.from(item, 'hex')));
  throw badField(`site.${name}`, `is not a list of at most ${most} hashes of 32 bytes in hex`);
}
