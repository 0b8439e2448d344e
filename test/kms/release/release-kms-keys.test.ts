import { expect, it } from 'vitest';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import type { CurrentEpochs, WantedEpochs } from '../../../src/kms/authorization/app-authorizer.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { Handover } from '../../../src/kms/release/handover.ts';
import { Keyring, rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { releaseKmsKeys } from '../../../src/kms/release/release-kms-keys.ts';
import { NO_SELF_AUTHORIZATION } from '../../../src/kms/self/self-authorization.ts';
import { rulesOf, tdx, verified } from '../../support/kms/callers.ts';
import { hashOf, lettersOf, registryOf, rootOf, rootsOf } from '../../support/kms/held-roots.ts';

const replica = await verified(tdx());

/** GetKmsKey of a KMS whose current root is the first. */
async function handOver(
  roots = rootsOf('A'),
  registry: string | CurrentEpochs | null = 'A',
  wanted = '',
  development = false,
  more = {},
) {
  const { rules } = rulesOf({});
  const asked: unknown[] = [];
  const authorizeKms = async (_info: unknown, _operation: unknown, epochs?: WantedEpochs) => {
    asked.push(epochs?.rootEpoch);
    return {
      gatewayAppId: '',
      ...(registry !== null && { epochs: typeof registry === 'string' ? registryOf(registry) : registry }),
    };
  };
  const request = {
    vmConfig: '',
    launchTicket: '',
    peer: '',
    listener: 'rpc',
    sessionBound: true,
    knowsLeakMark: true,
  } as const;
  const released = await releaseKmsKeys(
    { ...request, verified: replica, rootEpochHash: wanted && hashOf(wanted), ...more },
    {
      self: NO_SELF_AUTHORIZATION,
      rules: { ...rules, authorizer: { ...rules.authorizer, development, authorizeKms } },
      keyring: new Keyring(roots, 0),
      tmpCaKey: rootOf('A').tmpCaKey,
      releases: { append: async () => undefined },
      handover: new Handover('insecure-always', () => 0, true),
    },
  );
  return {
    letters: lettersOf(released.roots.map(({ k256Key }) => ({ k256: new K256Key(k256Key) }))),
    evidence: released.roots.map(({ attestation }) => attestation.length),
    asked,
  };
}

it.each([
  ['A|B', '', 'AB', [0, 1]],
  ['A|B', 'AB', 'AB', [0, 1]],
  ['A|B', 'A', 'AB', [0, 1]],
  ['A', '', 'A', [0]],
  ['A|X', 'A', 'A', [0]],
  [null, '', 'A', [0]],
])('of the roots AB, with %s registered and "%s" wanted, %s leave', async (registry, wanted, letters, asked) => {
  expect(await handOver(rootsOf('AB'), registry, wanted)).toMatchObject({ letters, asked });
});

it.each([
  ['A', 'AB'],
  ['A|X', 'AX'],
])('of the roots AB, with %s registered and %s wanted, none leave', async (registry, wanted) => {
  await expect(handOver(rootsOf('AB'), registry, wanted)).rejects.toThrow('does not hold the wanted root');
});

it('a development policy hands over nothing', async () => {
  await expect(handOver(rootsOf('A'), 'A', '', true)).rejects.toThrow('hands root keys to nobody');
});

it('sends up to a MiB of the newest evidence, and none under a policy without epochs', async () => {
  const half = 512 * 1024;
  const roots = rootsOf('ABCD').map((root, epoch) => ({
    ...root,
    attestation: epoch === 2 ? undefined : new Uint8Array(half),
  }));
  expect((await handOver(roots, 'A|BCD')).evidence).toEqual([0, half, 0, half]);
  expect((await handOver(roots, null)).evidence).toEqual([0]);
});

it('a root after a leak, and any later one, leaves only on a bound session to a KMS that knows the mark', async () => {
  const marked = { ...rootOf('B'), k256: new K256Key(withLeakMark(rootOf('B').k256.scalar)) };
  const roots = [rootOf('A'), marked, rootOf('C')];
  const ask = (latestRootEpoch: number, more: object) => {
    const latestRootEpochHash = rootEpochHash(roots.slice(0, latestRootEpoch + 1));
    return handOver(roots, { ...registryOf('A'), latestRootEpoch, latestRootEpochHash }, '', false, more);
  };
  for (const latest of [1, 2]) {
    expect((await ask(latest, { listener: 'admin' })).evidence).toHaveLength(latest + 1);
    await expect(ask(latest, { listener: 'admin', sessionBound: false })).rejects.toThrow('session is not bound');
    await expect(ask(latest, { knowsLeakMark: false })).rejects.toThrow('the KMS that asks must be dstack-node');
  }
  expect((await ask(0, { knowsLeakMark: false, sessionBound: false })).letters).toBe('A');
});
