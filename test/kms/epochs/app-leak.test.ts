import { expect, it } from 'vitest';
import {
  joinedLeaks,
  leakedEpochIn,
  NO_LEAK,
  readLeakNotice,
  versionNames,
  writeLeakNotice,
} from '../../../src/kms/epochs/app-leak.ts';
import { rootOf } from '../../support/kms/held-roots.ts';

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

it('a notice without versions counts too, and its epoch can be read without the root', () => {
  const [leak, root, signature] = [{ appEpoch: 7, versions: [] }, rootOf('A'), Buffer.alloc(65, 1)];
  const notice = writeLeakNotice(leak, root, signature);
  expect(readLeakNotice(notice, root, signature)).toEqual(leak);
  expect([leakedEpochIn(notice), leakedEpochIn(notice.subarray(0, -1))]).toEqual([7, NO_LEAK]);
});

it('a leak has at most 1,000 versions, and the first ones stay', () => {
  const names = Array.from({ length: 1001 }, (_, at) => String(at).padStart(16, '0'));
  const kept = names.slice(0, 1000);
  expect(versionNames(Buffer.from(names.join(''), 'hex'))).toEqual(kept);
  const joined = joinedLeaks({ appEpoch: 0, versions: kept }, undefined, { appEpoch: 1, versions: names.toReversed() });
  expect(joined).toEqual({ appEpoch: 1, versions: kept });
});
