import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readAdminTls } from '../../../src/kms/config/admin-tls.ts';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { temporaryFolder } from '../../support/images/small-image.ts';
import { ROOT_KEY, ROOT_PEM, TEMP_KEY } from '../../support/test-kms.ts';
import { refusedWith } from '../../support/refused-with.ts';

it.each([
  ['the key of another certificate', p256KeyToPem(TEMP_KEY), ROOT_PEM],
  ['files that are swapped', ROOT_PEM, p256KeyToPem(ROOT_KEY)],
])('refuses %s', (_, key, certs) => {
  const folder = temporaryFolder({ key: Buffer.from(key), certs: Buffer.from(certs) });
  expect(() => readAdminTls({ key: join(folder, 'key'), certs: join(folder, 'certs') })).toThrow(
    refusedWith('CONFIG_INVALID', 'are not a key and its certificate'),
  );
});
