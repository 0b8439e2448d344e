// One piece of evidence for the TLS keys of a site and many challenges (spec/signed-data.md section 6).
import { equalBytes } from '../encoding/bytes.ts';
import { REPORT_DATA_TAG, taggedReportData } from './report-data.ts';
import { sha256 } from './sha256.ts';

/** A verifier asks for the statement with these bytes at the start of its challenge. */
export const SITE_MARK: Uint8Array = new TextEncoder().encode('dstack/1+site/1:');
/** The mark and 24 random bytes. No challenge of 32 bytes can be one. */
export const LEAST_SITE_CHALLENGE_BYTES = 40;
export const MAX_SITE_KEYS = 32;
export const MAX_SITE_CHALLENGES = 65_536;

const LEAF = Uint8Array.of(0);
const NODE = Uint8Array.of(1);

/** Where one challenge is in the tree of all. */
export interface InclusionProof {
  readonly index: number;
  readonly size: number;
  /** Hashes of 32 bytes, from the leaf upwards. */
  readonly path: readonly Uint8Array[];
}

export function isSiteChallenge(challenge: Uint8Array): boolean {
  const start = challenge.subarray(0, SITE_MARK.length);
  return challenge.length >= LEAST_SITE_CHALLENGE_BYTES && equalBytes(start, SITE_MARK);
}

/** @param keys the SHA-256 of each SubjectPublicKeyInfo */
export function siteReportData(keys: readonly Uint8Array[], root: Uint8Array): Uint8Array {
  return taggedReportData(REPORT_DATA_TAG.site, Buffer.concat([sha256(...keys), root]));
}

/** The Merkle tree of RFC 9162, section 2.1. */
export class ChallengeTree {
  readonly root: Uint8Array;
  readonly #size: number;
  /** From the leaves upwards, without the root. A last node that has no sibling moves up unchanged. */
  readonly #levels: (readonly Uint8Array[])[] = [];

  /** @throws RangeError without a challenge, or with too many */
  constructor(challenges: readonly Uint8Array[]) {
    this.#size = challenges.length;
    let level = challenges.map((challenge) => sha256(LEAF, challenge));
    for (; level.length > 1; level = parentsOf(level)) this.#levels.push(level);
    const [root] = level;
    if (root === undefined || this.#size > MAX_SITE_CHALLENGES)
      throw new RangeError(`a tree has 1 to ${MAX_SITE_CHALLENGES} challenges`);
    this.root = root;
  }

  proofOf(index: number): InclusionProof {
    const siblings = this.#levels.map((level, height) => level[(index >> height) ^ 1]);
    return { index, size: this.#size, path: siblings.filter((hash) => hash !== undefined) };
  }
}

function parentsOf(level: readonly Uint8Array[]): Uint8Array[] {
  return level.flatMap((left, at) => {
    const right = level[at + 1];
    if (at % 2 === 1) return [];
    return [right === undefined ? left : sha256(NODE, left, right)];
  });
}

/** The root of a tree that has this challenge; null for a proof that fits no tree. */
export function rootOf(challenge: Uint8Array, { index, size, path }: InclusionProof): Uint8Array | null {
  const isInTree = Number.isInteger(index) && Number.isInteger(size) && index >= 0 && index < size;
  if (!isInTree || size > MAX_SITE_CHALLENGES) return null;
  let [hash, used] = [sha256(LEAF, challenge), 0];
  for (let [at, last] = [index, size - 1]; last > 0; [at, last] = [at >> 1, last >> 1]) {
    const isRight = at % 2 === 1;
    if (!isRight && at === last) continue;
    const sibling = path[used++];
    if (sibling?.length !== hash.length) return null;
    hash = isRight ? sha256(NODE, sibling, hash) : sha256(NODE, hash, sibling);
  }
  return used === path.length ? hash : null;
}
