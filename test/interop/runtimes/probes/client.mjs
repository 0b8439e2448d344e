import { hkdfSync } from 'node:crypto';
import { DstackKms, sealEnv } from 'dstack-node/client';
import { fails, hex, same } from './check.mjs';
import { optionsOf } from './kms.mjs';

export async function probe(given) {
  const { keyName, expectedKey, kmsUrl, kmsRoot, appId } = given;
  const kms = new DstackKms(await optionsOf(given));
  same('the key', hex(await kms.getKey(keyName)), expectedKey);

  // These two check signatures of secp256k1, whose binding no bundle holds.
  const applicationKey = Buffer.from(JSON.parse(await kms.getAppKeys()).k256_key, 'hex');
  same('the derived key', hex(new Uint8Array(hkdfSync('sha256', applicationKey, 'RATLS', keyName, 32))), expectedKey);
  const sealed = await sealEnv({ NAME: 'a secret' }, { url: kmsUrl, root: kmsRoot, appId });
  same('the secret is sealed', sealed.length > 32 && !Buffer.from(sealed).includes('a secret'), true);

  const withOtherRoot = new DstackKms({ ...(await optionsOf(given)), root: given.agentSpki });
  await fails('another root', () => withOtherRoot.getKey(keyName), /^KMS_NOT_TRUSTED/);
}
