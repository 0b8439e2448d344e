import { describe, expect, it } from 'vitest';
import type { BootInfo } from '../../../src/attestation/evidence/boot-info.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import type { AppAuthorizer, CurrentEpochs } from '../../../src/kms/authorization/app-authorizer.ts';
import { assertRegistered, currentRootEpoch, Keyring, rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { createDevPolicy } from '../../../src/kms/policy/kms-policy.ts';
import { registryOf, rootsOf, servedOf } from '../../support/kms/held-roots.ts';
import { keys as first } from '../../support/kms/root-keys.ts';
import { guardedPolicy, type Guards } from '../../../src/kms/epochs/release-policy.ts';
import { guardsOf } from '../../support/kms/guards.ts';

const second = {
  ...first,
  rootCaKey: new P256Key(Buffer.alloc(32, 0x22)),
  k256: new K256Key(Buffer.alloc(32, 0x44)),
};
/** Of spec/key-release.md section 8, for the same keys. */
const HASHES = [
  'a9a20bf08b4f7396f7b643a8c4af44f7a393810f41924e934d48e548b32f3d48',
  '42080eeebee989797b1332934fa7fdf5dbe4002b427b9c90953f70b0890ce1b3',
] as const;

/** What a registry with both says while `rootEpoch` is current. */
const registry = (rootEpoch: 0 | 1, appEpoch = 0): CurrentEpochs => ({
  rootEpoch,
  rootEpochHash: HASHES[rootEpoch],
  latestRootEpoch: 1,
  latestRootEpochHash: HASHES[1],
  appEpoch,
});

function guarded(policy: AppAuthorizer, keyring: Keyring, observe: Guards['observe']) {
  const { served } = servedOf('');
  return guardedPolicy(policy, keyring, { ...guardsOf(served, policy, () => keyring), observe });
}

it('the registered hash of root keys is that of the specification', () => {
  expect(rootEpochHash([first])).toBe(HASHES[0]);
  expect(rootEpochHash([first, second])).toBe(HASHES[1]);
});

describe('a policy that allows everybody', () => {
  const decide = async (keyring: Keyring, epochs?: CurrentEpochs): Promise<unknown> => {
    const authorize = async () => ({ gatewayAppId: '', ...(epochs === undefined ? {} : { epochs }) });
    const policy = { ...createDevPolicy(''), authorizeApp: authorize, authorizeKms: authorize };
    const { authorizeApp, authorizeKms } = guarded(policy, keyring, async () => undefined);
    await authorizeApp({} as BootInfo, 'app_get_key');
    return authorizeKms({} as BootInfo, 'kms_serve');
  };

  it.each<[what: string, keyring: Keyring, epochs?: CurrentEpochs]>([
    ['the only keys there are', new Keyring([first], 0)],
    ['the registered ones', new Keyring([first], 0), registry(0)],
    ['the first while the second are registered and not active', new Keyring([first, second], 0), registry(0)],
    ['the second when they are', new Keyring([first, second], 1), registry(1, 3)],
  ])('lets a KMS release %s', async (_what, keyring, epochs) => {
    await expect(decide(keyring, epochs)).resolves.toMatchObject({ gatewayAppId: '' });
  });

  it.each<[what: string, keyring: Keyring, epochs?: CurrentEpochs]>([
    ['holds only up to 0', new Keyring([first], 0), registry(1)],
    ['this call was served under 0', new Keyring([first, second], 0), registry(1)],
    ['not the registered ones', new Keyring([second], 0), registry(0)],
    ['not the registered ones', new Keyring([second, first], 1), registry(1)],
    ['does not say which are current', new Keyring([first, second], 1)],
  ])('lets it release no others, and says why: %s', async (message, keyring, epochs) => {
    await expect(decide(keyring, epochs)).rejects.toMatchObject({
      code: 'EPOCH_NOT_HELD',
      message: expect.stringContaining(message),
    });
  });
});

it.each([
  [[first], 0],
  [[first, first], 0],
  [[first, second], 1],
] as const)('tells when the keys after its own have become current, if it has them', async (roots, calls) => {
  let told = 0;
  const authorize = async () => ({ gatewayAppId: '', epochs: registry(1) });
  const policy = { ...createDevPolicy(''), authorizeApp: authorize };
  const keyring = new Keyring(roots, 0);
  const checked = guarded(policy, keyring, async (wanted) => void (told += Number(keyring.isOutdated(wanted))));
  await expect(checked.authorizeApp({} as BootInfo, 'app_get_key')).rejects.toMatchObject({ code: 'EPOCH_NOT_HELD' });
  expect(told).toBe(calls);
});

it('has no keys of an epoch that it does not hold, and misses only later roots', () => {
  const keyring = new Keyring(rootsOf('AB'), 1);
  expect(() => keyring.at(2)).toThrow('root epoch 2 is not held');
  const registries = ['A', 'AB', 'AX', 'AB|C'].map((letters) => registryOf(letters));
  expect(registries.map((wanted) => keyring.missing(wanted)?.epoch)).toEqual([undefined, undefined, undefined, 2]);
  expect([undefined, ...registries].filter((wanted) => keyring.isOutdated(wanted))).toEqual([]);
});

describe('a KMS that starts', () => {
  const saying = (rootEpoch: 0 | 1 | null) => ({
    ...createDevPolicy(''),
    currentRoot: async () => (rootEpoch === null ? undefined : registry(rootEpoch)),
  });

  it('serves the root that the policy names as current', async () => {
    expect(await currentRootEpoch(saying(1), [first, second, first])).toBe(1);
  });

  it('does not serve a pending root that lost to another', async () => {
    expect(await currentRootEpoch(saying(1), [first, first])).toBe(0);
  });

  it.each([
    ['AB', 'ABCD', 0],
    ['ABC', 'ABCD', 1],
    ['ABXY', 'ABC', 1],
  ])(
    'with the roots %s, where %s are active, serves epoch %i, so that the rest can be fetched',
    async (held, active, epoch) => {
      expect(await currentRootEpoch({ currentRoot: async () => registryOf(active) }, rootsOf(held))).toBe(epoch);
    },
  );

  it('asks nobody while there is one root', async () => {
    const away = { ...saying(null), currentRoot: () => Promise.reject(new Error('away')) };
    expect(await currentRootEpoch(away, [first])).toBe(0);
  });

  it('does not guess', async () => {
    await expect(currentRootEpoch(saying(null), [first, second])).rejects.toMatchObject({ code: 'EPOCH_NOT_HELD' });
  });
});

describe('roots from another KMS', () => {
  const accepted = (roots: Parameters<typeof assertRegistered>[0], epochs?: CurrentEpochs): boolean => {
    try {
      assertRegistered(roots, epochs);
      return true;
    } catch (error) {
      expect(error).toMatchObject({ code: 'EPOCH_NOT_HELD' });
      return false;
    }
  };

  it.each<[expected: boolean, what: string, roots: Parameters<typeof assertRegistered>[0], epochs?: CurrentEpochs]>([
    [true, 'the first, without a registry', [first]],
    [false, 'rotated ones, without a registry', [first, second]],
    [true, 'up to the current', [first], registry(0)],
    [true, 'up to the latest, before they are active', [first, second], registry(0)],
    [true, 'all, when the latest are active', [first, second], registry(1)],
    [false, 'without the current', [first], registry(1)],
    [false, 'others', [second], registry(0)],
    [false, 'the right current ones, followed by others', [first, first], registry(0)],
    [false, 'more than are registered', [first, second, second], registry(1)],
  ])('%s: %s', (expected, _what, roots, epochs) => {
    expect(accepted(roots, epochs)).toBe(expected);
  });
});
