import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { createMemoryKeyStore } from '../../../src/kms/store/open-key-store.ts';
import { refusedWith } from '../../support/refused-with.ts';

it('a store in memory has no keys at first, and takes them once', async () => {
  const now = 1_800_000_000;
  const keys = await storedKeySet(generateRootKeys(randomBytes, now), {
    domain: 'a.example',
    evidence: null,
    info: null,
    now,
  });
  const store = createMemoryKeyStore();
  await expect(store.load()).rejects.toEqual(refusedWith('STORE_INCOMPLETE', 'there are no keys yet'));
  await store.create(keys);
  await expect(store.create({ ...keys })).rejects.toEqual(refusedWith('STORE_NOT_EMPTY', 'there are keys already'));
  expect(await store.load()).toBe(keys);
});
