import { expect, it } from 'vitest';
import { writtenAfter } from '../../../src/kms/audit/segment.ts';

it.each([0, 1, 16_383, 16_384, 16_385, 49_151, 49_152, 65_535])('finds a lone byte at %i among zeros', (at) => {
  const bytes = Buffer.alloc(65_536).fill(1, at, at + 1);
  expect([0, at, at + 1].map((from) => writtenAfter(bytes, from))).toEqual([at + 1, 1, 0]);
});
