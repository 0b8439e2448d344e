import { chmodSync, existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';

it.each([
  ['one directory', 'keys/root-ca.key'],
  ['a keyring', 'ring/epochs/0/root-ca.key'],
])('the check reads %s beside a running KMS as a start does, and repairs nothing', async (layout, key) => {
  const kms = new Replica();
  const hasKeyring = layout === 'a keyring';
  kms.core = { ...STANDALONE, auth_api: { type: 'dev' }, ...(hasKeyring && { keyring_dir: kms.path('ring') }) };
  await kms.start();
  chmodSync(kms.path(key), 0o644);
  writeFileSync(kms.path('keys/tmp-ca.key'), 'damaged');
  expect(await kms.check()).toMatch(/^failed .*tmp-ca.key is not usable/);
  expect(statSync(kms.path(key)).mode & 0o777).toBe(0o644);
  rmSync(kms.path('keys'), { recursive: true });
  expect(await kms.check()).toContain(hasKeyring ? 'ok has root keys' : 'does not exist');
  expect(existsSync(kms.path('keys'))).toBe(false);
});
