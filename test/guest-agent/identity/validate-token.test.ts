import { SignJWT } from 'jose';
import { expect, it } from 'vitest';
import { validateToken } from '../../../src/guest-agent/identity/validate-token.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { fill } from '../../support/bytes.ts';
import { refusedWith } from '../../support/refused-with.ts';

const key = new P256Key(fill(32, 8));

it.each(['other.org', 'example.org.other.org'])('a trusted key does not vouch for a workload of %s', async (domain) => {
  const token = await new SignJWT({ sub: `spiffe://${domain}/app`, aud: 'db', exp: 2000 })
    .setProtectedHeader({ alg: 'ES256' })
    .sign(key.privateKey);
  const bundle = { trustDomain: 'example.org', certificates: [], tokenKeys: [key.spki] };
  await expect(validateToken({ token, audience: 'db' }, bundle, 1000)).rejects.toThrow(
    refusedWith('INVALID_ARGUMENT', 'of another trust domain'),
  );
});
