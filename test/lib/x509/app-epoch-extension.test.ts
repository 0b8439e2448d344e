import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { AppKeyDeriver } from '../../../src/kms/keys/derive-app-keys.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { dstackExtensions, NO_DSTACK_EXTENSIONS } from '../../../src/lib/x509/dstack-extensions.ts';
import { DSTACK_OID } from '../../../src/lib/x509/oids.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';

const vector = (name: string): Buffer => readFileSync(new URL(`../../vectors/kms/epochs/${name}`, import.meta.url));

it("the extension and the CA of app epoch 1 are those of upstream's KMS", () => {
  const [leaf, ca] = parsePemChain(vector('chain.pem').toString(), 3).map((der) => parseCertificate(der));
  const [ours] = dstackExtensions({ ...NO_DSTACK_EXTENSIONS, appEpoch: 1 });
  const theirs = leaf?.extensions.get(ours?.oid ?? '');
  expect([theirs?.critical, hex(theirs?.value ?? new Uint8Array())]).toEqual([false, '040400000001']);
  expect([ours?.critical, hex(ours?.value ?? new Uint8Array())]).toEqual([false, '040400000001']);

  const appId = leaf?.extensions.get(DSTACK_OID.appId)?.value.subarray(-20) ?? new Uint8Array();
  const rootCaKey = p256KeyFromPem(vector('root-ca.key').toString());
  const deriver = new AppKeyDeriver({ rootCaKey, k256: new K256Key(vector('root-k256.key')) });
  expect(hex(deriver.appCa(appId, 1).spki)).toBe(hex(ca?.spki ?? new Uint8Array()));
});
