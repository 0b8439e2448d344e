// The hashes of the statement of a site (spec/signed-data.md section 6).
import { createHash } from 'node:crypto';

/** The member `site` of a response. Bytes are in hex. */
export interface Site {
  readonly keys: readonly string[];
  readonly size: number;
  readonly index: number;
  readonly path: readonly string[];
}

export interface SiteStatement {
  /** The digest of the keys and the root of the challenges, in hex. */
  readonly content: string;
  /** Its tagged hash, in hex. */
  readonly reportData: string;
  siteOf(index: number): Site;
}

const MARK = Buffer.from('dstack/1+site/1:');
const LEAST_RANDOM_BYTES = 24;

export function isSiteChallenge(challenge: Uint8Array): boolean {
  return challenge.length >= MARK.length + LEAST_RANDOM_BYTES && MARK.equals(challenge.subarray(0, MARK.length));
}

const sha256 = (hex: string): string => createHash('sha256').update(hex, 'hex').digest('hex');

/** @param keys and at least one challenge, in hex */
export function siteStatement(keys: readonly string[], challenges: readonly string[]): SiteStatement {
  // The Merkle tree of RFC 9162, from the leaves upwards. A last node that has no sibling moves up unchanged.
  const levels: string[][] = [];
  let level = challenges.map((challenge) => sha256(`00${challenge}`));
  for (; level.length > 1; level = parentsOf(level)) levels.push(level);
  const content = sha256(keys.join('')) + level.join('');
  return {
    content,
    reportData: createHash('sha512').update('dstack-site-v1:').update(content, 'hex').digest('hex'),
    siteOf(index) {
      const path = levels.flatMap((nodes, height) => nodes[(index >> height) ^ 1] ?? []);
      return { keys, size: challenges.length, index, path };
    },
  };
}

function parentsOf(level: readonly string[]): string[] {
  return level.flatMap((left, at) => {
    const right = level[at + 1];
    if (at % 2 === 1) return [];
    return right === undefined ? left : sha256(`01${left}${right}`);
  });
}
