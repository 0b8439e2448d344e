import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { vendorRoots } from '../../src/attestation/roots/vendor-roots.ts';
import { verifyAttestation } from '../../src/attestation/evidence/verify.ts';
import { VerifierCache } from '../../src/attestation/evidence/verifier-cache.ts';
import { decodeAttestation } from '../../src/attestation/wire/decode.ts';
import { bootstrapReportData } from '../../src/lib/crypto/report-data.ts';
import { KeyStoreError } from '../../src/lib/errors/key-store-error.ts';
import { KmsClientError } from '../../src/lib/errors/kms-client-error.ts';
import type { KeyStore, StoredKeySet } from '../../src/kms/keys/key-store.ts';
import { loadRootKeys } from '../../src/kms/keys/load-root-keys.ts';
import { Onboarding, type OnboardingOptions } from '../../src/onboard/onboarding.ts';
import { createDevPolicy } from '../../src/kms/policy/kms-policy.ts';
import { attestationInfo } from '../../src/onboard/attestation-info.ts';
import { generateRootKeys } from '../../src/kms/roots/generate-keys.ts';
import { NOTHING_SERVED } from '../../src/kms/epochs/served-epochs.ts';
import { rootEpochHash } from '../../src/kms/keys/keyring.ts';
import { clock, machineOf, NOW, testApp } from '../support/development-kms.ts';
import { DEFAULT_GATES } from '../support/kms/gates.ts';
import { refusedWith } from '../support/refused-with.ts';

const machine = machineOf(testApp('kms'));
const roots = { ...vendorRoots(), tdx: machine.root };

/** A store in memory; `fail` may throw before or after the keys are stored. */
function memoryStore(fail: (taken: boolean) => void = () => undefined): KeyStore & { kept: StoredKeySet | null } {
  return {
    kept: null,
    async state() {
      return this.kept === null ? 'empty' : 'complete';
    },
    async load() {
      if (this.kept === null) throw new KeyStoreError('STORE_INCOMPLETE', 'empty');
      return this.kept;
    },
    async create(keys) {
      fail(false);
      this.kept = keys;
      fail(true);
    },
    addRoot: () => Promise.reject(new Error('not used')),
    discardRoot: () => Promise.reject(new Error('not used')),
    rootsSetAside: async () => [],
    async replaceCertificate() {
      throw new KeyStoreError('STORE_FAILED', 'not here');
    },
    async close() {},
  };
}

const unreachable = (): Promise<never> => Promise.reject(new KmsClientError('KMS_UNREACHABLE', 'no other KMS here'));

function onboardingOn(store: KeyStore, more: Partial<OnboardingOptions> = {}): Onboarding {
  return new Onboarding({
    settings: new Map(),
    store,
    evidence: { attest: (reportData) => machine.attest(reportData) },
    verifier: createAttestationVerifier({ roots, collateral: machine.collateral, clock }),
    appraisal: STRICT_POLICY,
    authorizer: createDevPolicy('any'),
    enforceSelfAuthorization: true,
    attestRpcCert: true,
    noNewRoot: null,
    signOfRoot: async () => null,
    source: { publicRoot: unreachable, rootKeys: unreachable },
    images: null,
    ...DEFAULT_GATES,
    expectedRoots: null,
    persist: true,
    onStored: () => undefined,
    recordRestore: async () => undefined,
    remember: async () => undefined,
    random: randomBytes,
    clock,
    ...more,
  });
}

describe('bootstrap', () => {
  it('answers evidence for exactly the keys it stored', async () => {
    const store = memoryStore();
    const info = await onboardingOn(store).bootstrap('kms.example');
    const keys = loadRootKeys(await store.load());
    expect(Buffer.from(info.caPublicKey).equals(keys.rootCaKey.spki)).toBe(true);
    expect(Buffer.from(info.k256PublicKey).equals(keys.k256.publicKey)).toBe(true);
    const verified = await verifyAttestation(decodeAttestation(info.attestation), {
      now: NOW,
      roots,
      collateral: machine.collateral,
      cache: new VerifierCache(),
    });
    expect(Buffer.from(verified.reportData).equals(bootstrapReportData(keys.rootCaKey.spki, keys.k256.publicKey))).toBe(
      true,
    );
  });

  it('can be tried again after a failure that stored nothing', async () => {
    let broken = true;
    const store = memoryStore((taken) => {
      if (broken && !taken) throw new KeyStoreError('STORE_FAILED', 'disk full');
    });
    const onboarding = onboardingOn(store);
    await expect(onboarding.bootstrap('a.example')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    expect(() => onboarding.assertFinishable()).toThrowError(expect.objectContaining({ code: 'NOT_READY' }));
    broken = false;
    await onboarding.bootstrap('a.example');
    onboarding.assertFinishable();
  });

  it('counts as done when the store has the keys, even if it failed after taking them', async () => {
    const store = memoryStore((taken) => {
      if (taken) throw new KeyStoreError('STORE_FAILED', 'sync failed');
    });
    const onboarding = onboardingOn(store);
    await expect(onboarding.bootstrap('a.example')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    const kept = store.kept;
    await expect(onboarding.bootstrap('a.example')).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(store.kept).toBe(kept);
    onboarding.assertFinishable();
  });

  it('gives up on a source of randomness that is broken', async () => {
    const store = memoryStore();
    await expect(
      onboardingOn(store, { random: (length) => new Uint8Array(length) }).bootstrap('a.example'),
    ).rejects.toMatchObject({
      code: 'PRIVATE_KEY_INVALID',
    });
    expect(store.kept).toBeNull();
  });
});

it('a KMS whose own evidence does not verify neither describes itself nor makes keys', async () => {
  const verifier = createAttestationVerifier({ roots: vendorRoots(), collateral: machine.collateral, clock });
  await expect(
    attestationInfo({ evidence: machine, verifier, authorizer: createDevPolicy('any'), siteName: '' }),
  ).rejects.toEqual(refusedWith('ISSUER_UNKNOWN', 'Failed to verify attestation'));
  const store = memoryStore();
  await expect(onboardingOn(store, { verifier }).bootstrap('a.example')).rejects.toEqual(
    refusedWith('INTERNAL_ERROR', 'failed to build local KMS boot info'),
  );
  expect(store.kept).toBeNull();
});

it.each([
  [32, 'must be 33 bytes'],
  [33, 'is not among the roots that core.expected_root names'],
])('a request to join cannot replace the configured root by %i other bytes', async (length, text) => {
  const onboarding = onboardingOn(memoryStore(), { expectedRoots: ['02'.repeat(33)] });
  const request = { sourceUrl: 'https://a.example', domain: 'b.example', expectedRoot: Buffer.alloc(length, 3) };
  await expect(async () => onboarding.join(request)).rejects.toEqual(
    refusedWith('INVALID_ARGUMENT', `expected_k256_pubkey ${text}`),
  );
});

describe('restore', () => {
  const root = generateRootKeys(randomBytes, NOW);
  const record = { backupId: 'id', holders: [], domain: 'a.example', rootEpoch: 0, warnings: [] };
  const restore = (onboarding: Onboarding, served = NOTHING_SERVED) =>
    onboarding.restore({ tmpCaKey: root.tmpCaKey, roots: [root] }, record, served);

  it('does not replace the keys of a bootstrap that came first', async () => {
    const onboarding = onboardingOn(memoryStore());
    await onboarding.bootstrap('a.example');
    await expect(restore(onboarding)).rejects.toEqual(refusedWith('INVALID_ARGUMENT', 'already has root keys'));
  });

  it.each([
    [0, true],
    [1, false],
  ])('of a KMS that served root epoch %i can serve epoch 0: %s', async (rootEpoch, isServable) => {
    const hash = rootEpochHash([root]);
    const current = { rootEpoch: 0, rootEpochHash: hash, latestRootEpoch: 0, latestRootEpochHash: hash };
    const authorizer = { ...createDevPolicy('any'), currentRoot: async () => current };
    const onboarding = onboardingOn(memoryStore(), { authorizer });
    await restore(onboarding, { ...NOTHING_SERVED, rootEpoch });
    expect(await onboarding.isServable()).toBe(isServable);
  });
});
