import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { proofKeyOf } from '../../../src/lib/crypto/key-proof.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { AppKeyDeriver } from '../../../src/kms/keys/derive-app-keys.ts';
import { EnvEncryptKeys } from '../../../src/kms/release/env-encrypt-key.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { keys } from '../../support/kms/root-keys.ts';

const appId = Buffer.alloc(20, 0x11);
const instanceId = Buffer.alloc(20, 0x33);
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

describe('keys of an application', () => {
  const deriver = new AppKeyDeriver(keys);

  it('are those of the published vectors', () => {
    expect(hex(deriver.disk(appId, 0, instanceId))).toBe(
      '1fef665a1667042d9d3e16305ac19dff2082d4fa6b0d27505bb9e6b7379bb58d',
    );
    expect(hex(deriver.disk(appId, 0, new Uint8Array()))).toBe(
      '14de7a7fd8bddf8e641a55ca97f043cac4344d175419f743940840f3a348f049',
    );
    const { secret, publicKey } = deriver.environment(appId, 0);
    expect(hex(secret)).toBe('a7470db8cfdd0fe24134b461d60766afa7c078abe6dce9f2c8a5c44034ca400e');
    expect(hex(publicKey)).toBe('93cf259f68b24775d54290a8ea57cf93efc994d3ff28a7b8ba7a39e9f512302f');
    const { key, signature } = new AppKeyDeriver(keys).k256(appId, 0);
    expect(hex(key.scalar)).toBe('886c2788dd4da286d0608e73f6b5aa7a245095f790b9a862afcdc979b85d8093');
    expect(hex(key.publicKey)).toBe('034ca0e0839903bc618083f5363487ba354feb71bfe76c2f89f2ed0ba407826a0d');
    expect(hex(signature)).toBe(
      'a25139e926778e2fffc6245a75696db26f3d69cc2ee8a9dfcc26db1e3944d123385945f2c1381b6ab13f38e4e56d08072e7b8d433927cdfa8c407e015e76019700',
    );
    expect(hex(deriver.appCa(appId, 0).scalar)).toBe(
      '5b779e0a9fe80b2e5866d94958daa1a4e29a183228b3f37acd7eae153e18a75f',
    );
  });

  it('include the proof key, which comes from the secp256k1 key', () => {
    const epochs = { rootEpoch: 0, appEpoch: 1 };
    expect(deriver.proofKey(appId, epochs)).toEqual(proofKeyOf(deriver.k256(appId, 1).key.scalar, epochs));
  });

  it('stay the same when asked for again and when others have been asked for in between', () => {
    const before = [deriver.disk(appId, 0, instanceId), deriver.k256(appId, 0).key.scalar].map(hex);
    for (let i = 0; i < 5000; i++) deriver.disk(createHash('sha1').update(String(i)).digest(), 0, instanceId);
    expect([deriver.disk(appId, 0, instanceId), deriver.k256(appId, 0).key.scalar].map(hex)).toEqual(before);
  });

  it('are never derived for ids of another length, which could make two applications share a key', () => {
    for (const length of [0, 19, 21, 32]) {
      const odd = new Uint8Array(length);
      for (const derive of [
        () => deriver.k256(odd, 0),
        () => deriver.environment(odd, 0),
        () => deriver.appCa(odd, 0),
        () => deriver.proofKey(odd, { rootEpoch: 0, appEpoch: 0 }),
        () => deriver.disk(odd, 0, instanceId),
      ])
        expect(derive).toThrow(RangeError);
    }
    expect(() => deriver.disk(appId, 0, new Uint8Array(1))).toThrow(RangeError);
  });
});

/** Of spec/key-release.md section 8, each for application epoch 1. */
const SECOND_KEYS = [
  {
    root: 0,
    keys,
    disk: '8ff9083d92f11b5bf5d0451cc20215d3c1a4a3eaf76893f5677c1a9c6a59a657',
    environment: 'de82d08012cbe780977d8bf748ec08cde8788561492d8be5a3c141873b496ef7',
    appCa: '64b48315bf0d8903b9237f2828d7b3b95cb9f198910588a7e5a2a082751cee20',
    k256: '04e60c3e386fa99e736a1750ecf60a1d1fd16e88a36446960c9ecdcad00247f0',
    sealed: '152f84cbfa69e39b7b11bfeab4391afe6c02108bb8902ab150a079125945b689',
    signature:
      '5900ff6d7d529df89da75bbac98b7552d0144c121c88cc7580aadf30c72c65042a29d64fd9b6f3c3ff3473a1106a05e6cc832821de16a8a697c76f110380e92f01',
  },
  {
    root: 1,
    keys: { rootCaKey: new P256Key(Buffer.alloc(32, 0x22)), k256: new K256Key(Buffer.alloc(32, 0x44)) },
    disk: '00dab3e1f9e14dfc384fd2e6d24ae21508463984943c3fef37352aede9347ded',
    environment: '9047b011861ccf4d18efc74be77281cbec473ec90effdd3d79f871df705a8faa',
    appCa: 'c18a52c47fb822107c8003f2cafa7dc69aad80dae5cd7db2e7ff882854a46174',
    k256: '3cb575a0c0f067e54fcc67813b37ffb417292ec7cb4d28cc584b15adbe46615a',
    sealed: '3969a7f542a15a25b39ba006bb271ebefe0c53dd1b27b9c01b6e8bb8099baa47',
    signature:
      'de8e3174e19fa49150b90b0b2a50a3c6ce2462caee2e18c88291906f80a6846c189f32c90f98f75c3179e1069b93ca3a3a82ef14e79fb9d0a8c395e485722ff100',
  },
];

it.each(SECOND_KEYS)('rotated keys are those of the published vectors: root epoch $root', ({ keys: roots, ...row }) => {
  const deriver = new AppKeyDeriver(roots);
  const { key, signature } = deriver.k256(appId, 1);
  expect({
    root: row.root,
    disk: hex(deriver.disk(appId, 1, instanceId)),
    environment: hex(deriver.environment(appId, 1).secret),
    appCa: hex(deriver.appCa(appId, 1).scalar),
    k256: hex(key.scalar),
    sealed: hex(deriver.sealedEnvironment(appId, 1).secret),
    signature: hex(signature),
  }).toEqual(row);
});

describe('the public keys for environments', () => {
  const environment = (appEpoch: number): EnvEncryptKeys =>
    new EnvEncryptKeys({
      recordsOf: async () => ({ own: { appEpoch: 0 }, ofPeers: { appEpoch: 0 }, isUncompared: false }),
      self: NO_SELF_AUTHORIZATION,
      authorizer: { appEpoch: async () => appEpoch, appRootEpoch: async () => undefined },
      keyring: new Keyring([keys], 0),
      clock: () => 1_700_000_000.9,
    });

  it('in the sealed format is that of the published vectors, with its signature', async () => {
    const { publicKey, signature, ...rest } = await environment(0).getSealed(appId, 'anybody');
    expect(hex(publicKey)).toBe('f6d084e5b82eecc233b78e2dacb32773e6288840e180dcdfb290e1433992f875');
    expect(hex(signature)).toBe(
      'b206953d0fda71d74e0d08ff10cd653f9a4e60907c321f609e8c4c905911ec051b6879fd4848e1b130930ee0711b9efda93396599dc93c3acdfa376d8b92fb4101',
    );
    expect(rest).toEqual({ timestamp: 1_700_000_000n, rootEpoch: 0, appEpoch: 0 });
  });

  it('in the older format does not exist for rotated keys, which would not open it', async () => {
    await expect(environment(1).get(appId, 'anybody')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(await environment(1).getSealed(appId, 'anybody')).toMatchObject({ appEpoch: 1 });
  });

  it('in the older format is that of the published vectors, with its signatures', async () => {
    const answer = await environment(0).get(appId, 'anybody');
    expect(answer.timestamp).toBe(1_700_000_000n);
    expect(hex(answer.signature)).toBe(
      'bff2e0b0d7b724c966d1b3b828b67d15a6c3f2cd224141c5a6aa51d4a85ce86105071c248f0861d6748bece1a53e5941e9f473bb6c0f588b9673d05f46b9a70001',
    );
    expect(hex(answer.signatureV1)).toBe(
      'c77f17c73c62ba0aa36e72f4bb71b5a082dbfaf9dc60a396d569739f1870dda106c8c524091f9870ac9f5cebcb95c14e0a6731396aa8229f8b8817968a94d32901',
    );
  });
});
