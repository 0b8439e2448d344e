import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { newChallenge } from '../../../src/attestation/verdict/challenge.ts';
import { CHALLENGE_MARK } from '../../../src/lib/crypto/report-data.ts';
import {
  ChallengeTree,
  isSiteChallenge,
  rootOf,
  SITE_MARK,
  siteReportData,
} from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';

interface Vector {
  name: string;
  keys: string[];
  challenges: string[];
  keysDigest: string;
  root: string;
  reportData: string;
  paths: string[][];
}

const read = (path: string) => readFileSync(join(import.meta.dirname, '../../..', path), 'utf8');
const VECTORS: Vector[] = JSON.parse(read('test/vectors/site-statement.json'));
const bytes = (text: string) => Buffer.from(text, 'hex');
const challengesOf = (count: number) => Array.from({ length: count }, (_, at) => Buffer.from(`challenge ${at}`));

it.each(VECTORS)('makes and checks the vector of $name', ({ keys, challenges, root, reportData, paths }) => {
  const tree = new ChallengeTree(challenges.map(bytes));
  expect([hex(tree.root), hex(siteReportData(keys.map(bytes), tree.root))]).toEqual([root, reportData]);
  for (const [index, challenge] of challenges.entries()) {
    const proof = tree.proofOf(index);
    expect([proof.path.map(hex), rootOf(bytes(challenge), proof)]).toEqual([paths[index], tree.root]);
  }
});

it('is specified with the mark and the values of a vector', () => {
  const [page, { keysDigest, root, reportData, paths }] = [read('docs/spec/signed-data.md'), VECTORS[1] as Vector];
  for (const value of [Buffer.from(SITE_MARK).toString(), keysDigest, root, reportData, ...(paths[0] ?? [])])
    expect(page).toContain(`\`${value}\``);
});

it('proves each challenge of each small tree, and nothing else with its path', () => {
  for (let size = 1; size <= 18; size++) {
    const challenges = challengesOf(size);
    const tree = new ChallengeTree(challenges);
    for (const [index, challenge] of challenges.entries()) {
      const proof = tree.proofOf(index);
      expect(rootOf(challenge, proof)).toEqual(tree.root);
      expect(rootOf(Buffer.from('another'), proof)).not.toEqual(tree.root);
      expect(rootOf(challenge, { ...proof, path: [...proof.path, tree.root] })).toBeNull();
      if (size === 1) continue;
      expect(rootOf(challenge, { ...proof, path: proof.path.slice(1) })).toBeNull();
      expect(rootOf(challenge, { ...proof, path: proof.path.map((hash) => hash.subarray(1)) })).toBeNull();
    }
  }
});

it('takes no pair of leaves for a challenge', () => {
  const tree = new ChallengeTree(challengesOf(2));
  const children = Buffer.concat([...tree.proofOf(1).path, ...tree.proofOf(0).path]);
  expect(rootOf(children, { index: 0, size: 1, path: [] })).not.toEqual(tree.root);
});

it.each([
  [1, 1],
  [-1, 1],
  [0, 0],
  [0.5, 1],
  [0, Number.NaN],
  [0, 2 ** 32 + 1],
])('has no root for index %d of %d', (index, size) => {
  expect(rootOf(Buffer.from('a'), { index, size, path: [] })).toBeNull();
});

it('has no tree without a challenge', () => {
  expect(() => new ChallengeTree([])).toThrow(RangeError);
});

it('is asked for by a mark that begins with that of every challenge, and that no challenge of 32 bytes has', () => {
  const withRandom = (count: number) => Buffer.concat([SITE_MARK, Buffer.alloc(count, 7)]);
  expect([16, 23, 24, 48].map((count) => isSiteChallenge(withRandom(count)))).toEqual([false, false, true, true]);
  expect(isSiteChallenge(Buffer.concat([newChallenge(), Buffer.alloc(8)]))).toBe(false);
  expect(SITE_MARK.subarray(0, CHALLENGE_MARK.length)).toEqual(CHALLENGE_MARK);
});
