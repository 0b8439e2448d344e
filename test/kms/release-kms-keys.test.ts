import { expect, it } from 'vitest';
import { K256Key } from '../../src/lib/crypto/sign-message.js';
import type { WantedEpochs } from '../../src/kms/app-authorizer.js';
import { Handover } from '../../src/kms/handover.js';
import { Keyring } from '../../src/kms/keyring.js';
import { releaseKmsKeys } from '../../src/kms/release-kms-keys.js';
import { NO_SELF_AUTHORIZATION } from '../../src/kms/self-authorization.js';
import { rulesOf, tdx, verified } from '../support/kms/callers.js';
import { hashOf, lettersOf, registryOf, rootOf, rootsOf } from '../support/kms/held-roots.js';

const replica = await verified(tdx());

/** GetKmsKey of a KMS whose current root is the first. */
async function handOver(roots = rootsOf('A'), registry: string | null = 'A', wanted = '', development = false) {
  const { rules } = rulesOf({});
  const asked: unknown[] = [];
  const authorizeKms = async (_info: unknown, _operation: unknown, epochs?: WantedEpochs) => {
    asked.push(epochs?.rootEpoch);
    return { gatewayAppId: '', ...(registry !== null && { epochs: registryOf(registry) }) };
  };
  const request = { vmConfig: '', launchTicket: '', peer: '', listener: 'rpc', sessionBound: true } as const;
  const released = await releaseKmsKeys(
    { ...request, verified: replica, rootEpochHash: wanted && hashOf(wanted) },
    {
      self: NO_SELF_AUTHORIZATION,
      rules: { ...rules, authorizer: { ...rules.authorizer, development, authorizeKms } },
      keyring: new Keyring(roots, 0),
      tmpCaKey: rootOf('A').tmpCaKey,
      releases: { append: async () => undefined },
      handover: new Handover('policy', () => 0, true),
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
