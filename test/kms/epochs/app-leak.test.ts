import { expect, it } from 'vitest';
import { readLeakNotice, writeLeakNotice } from '../../../src/kms/epochs/app-leak.js';
import { rootOf } from '../../support/kms/held-roots.js';

it('a notice counts only whole, under its root and in its response', () => {
  const leak = { appEpoch: 7, versions: ['ab'.repeat(8), 'cd'.repeat(8)] };
  const [root, signature] = [rootOf('A'), Buffer.alloc(65, 1)];
  const notice = Uint8Array.from(writeLeakNotice(leak, root, signature));
  expect(readLeakNotice(notice, root, signature)).toEqual(leak);
  expect(() => readLeakNotice(notice, rootOf('B'), signature)).toThrow('not written by a replica');
  expect(() => readLeakNotice(notice, root, Buffer.alloc(65, 2))).toThrow('not written by a replica');
  for (const [at, byte] of notice.entries())
    for (const changed of [notice.with(at, byte ^ 1), notice.subarray(0, at)])
      expect(() => readLeakNotice(changed, root, signature)).toThrow('not written by a replica');
});
