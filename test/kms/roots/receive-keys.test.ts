import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import { p256KeyToPem } from '../../../src/lib/crypto/p256-pem.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { rootEpochHash } from '../../../src/kms/keys/keyring.ts';
import { generateRootKeys } from '../../../src/kms/roots/generate-keys.ts';
import type { KeySource } from '../../../src/kms/roots/key-source.ts';
import { receiveRootKeys } from '../../../src/kms/roots/receive-keys.ts';
import { PolicyError } from '../../../src/lib/errors/policy-error.ts';
import { NOW } from '../../support/development-kms.ts';
import { outcomeOf, rulesOf, tdx, verified } from '../../support/kms/callers.ts';
import { refusedWith } from '../../support/refused-with.ts';

const newRoot = () => generateRootKeys(randomBytes, NOW);
const [first, second, rival] = [newRoot(), newRoot(), newRoot()];
const NOT_REGISTERED = 'PolicyError EPOCH_NOT_HELD';

it.each([
  ['the registered roots', [first, second], 'accepted'],
  ['a rival of the current root', [first, rival], NOT_REGISTERED],
  ['only a retired root', [first], NOT_REGISTERED],
  ['an unregistered next root', [first, second, rival], NOT_REGISTERED],
])('a replica that an allowed source hands %s', async (_, roots, outcome) => {
  const source: KeySource = {
    publicRoot: async () => first.k256.publicKey,
    async rootKeys({ admit }) {
      await admit(await verified(tdx()));
      return {
        tempCaKey: p256KeyToPem(first.tmpCaKey),
        roots: roots.map(({ rootCaKey, k256 }) => ({ caKey: p256KeyToPem(rootCaKey), k256Key: k256.scalar })),
        tempCaCert: null,
        rootCaCert: null,
      };
    },
  };
  const hash = rootEpochHash([first, second]);
  const epochs = { rootEpoch: 1, appEpoch: 0, rootEpochHash: hash, latestRootEpoch: 1, latestRootEpochHash: hash };
  const { rules } = rulesOf({});
  const authorizer = { ...rules.authorizer, authorizeKms: async () => ({ gatewayAppId: '', epochs }) };
  const request = { sourceUrl: 'https://localhost', expectedRoots: [hex(first.k256.publicKey)] };
  const dependencies = { source, rules: { ...rules, authorizer }, random: randomBytes, now: NOW };
  expect(await outcomeOf(() => receiveRootKeys(request, dependencies))).toBe(outcome);
});

it.each([
  ['was never judged', false, 'KMS_NOT_TRUSTED', 'the source was never judged'],
  ['the policy cannot judge', true, 'INTERNAL_ERROR', 'the policy gave no decision about the source KMS'],
])('a replica takes no roots from a source that %s', async (_, isJudged, code, text) => {
  const source: KeySource = {
    publicRoot: async () => first.k256.publicKey,
    async rootKeys({ admit }) {
      if (isJudged) await admit(await verified(tdx()));
      const roots = [{ caKey: p256KeyToPem(first.rootCaKey), k256Key: first.k256.scalar }];
      return { tempCaKey: p256KeyToPem(first.tmpCaKey), roots, tempCaCert: null, rootCaCert: null };
    },
  };
  const { rules } = rulesOf({});
  const authorizer = {
    ...rules.authorizer,
    authorizeKms: () => Promise.reject(new PolicyError('BACKEND_UNAVAILABLE', 'away')),
  };
  const dependencies = { source, rules: { ...rules, authorizer }, random: randomBytes, now: NOW };
  await expect(receiveRootKeys({ sourceUrl: 'https://localhost', expectedRoots: null }, dependencies)).rejects.toEqual(
    refusedWith(code, text),
  );
});
