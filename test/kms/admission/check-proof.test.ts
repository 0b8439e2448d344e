import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { isOrdered } from '../../../src/attestation/evidence/ordered.ts';
import { parseNsmDocument } from '../../../src/attestation/nitro/document.ts';
import { orderedEvidence } from '../../../src/attester/ordered-evidence.ts';
import { checkProof, type ProofRequest } from '../../../src/kms/admission/check-proof.ts';
import { withLeakMark } from '../../../src/kms/keys/leak-mark.ts';
import { Keyring } from '../../../src/kms/keys/keyring.ts';
import { certifiedRoot } from '../../../src/kms/roots/generate-keys.ts';
import { makeProof } from '../../../src/lib/crypto/key-proof.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { NOW } from '../../support/development-kms.ts';
import { app, gcp, nitro, nitroTpm, snp, tdx, verified } from '../../support/kms/callers.ts';

async function booted(machine: EvidenceSource): Promise<EvidenceSource> {
  await machine.emitEvent?.('system-ready', new Uint8Array());
  return machine;
}

describe('ordered evidence', () => {
  it.each([tdx, gcp, nitroTpm])('is that of a machine that has measured the end of its boot', async (make) => {
    const machine = make();
    expect(orderedEvidence(machine)).toBe(machine);
    expect(isOrdered(await verified(machine))).toBe(false);
    expect(isOrdered(await verified(await booted(machine)))).toBe(true);
  });

  it("is never that of SEV-SNP, whose events are the host's word", async () => {
    const { stack } = (await verified(await booted(tdx()))).attestation;
    const genuine = await verified(snp());
    expect(isOrdered({ ...genuine, attestation: { ...genuine.attestation, stack } })).toBe(false);
  });

  it("is every document of an enclave's agent, which keeps a caller's nonce", async () => {
    const enclave = nitro();
    const withNonce = (nonce: Uint8Array) => ({
      ...enclave,
      attest: (bytes: Uint8Array) => enclave.attest(bytes, { nonce }),
    });
    expect(isOrdered(await verified(enclave))).toBe(false);
    expect(isOrdered(await verified(withNonce(new Uint8Array())))).toBe(false);
    expect(isOrdered(await verified(withNonce(Uint8Array.of(0))))).toBe(true);
    const ordered = orderedEvidence(enclave);
    expect(isOrdered(await verified(ordered))).toBe(true);
    const nonceOf = async (nonce: Uint8Array | null): Promise<string> => {
      const document = await ordered.nsmDocument?.({ userData: null, nonce, publicKey: null });
      return Buffer.from(parseNsmDocument(document ?? new Uint8Array()).nonce ?? []).toString();
    };
    expect([await nonceOf(null), await nonceOf(new Uint8Array()), await nonceOf(Buffer.from('own'))]).toEqual([
      'dstack-ordered',
      'dstack-ordered',
      'own',
    ]);
  });
});

/** Root 2 follows a leak. */
const keyring = new Keyring(
  [false, false, true, false].map((isMarked) => {
    const scalar = randomBytes(32);
    const k256 = new K256Key(isMarked ? withLeakMark(scalar) : scalar);
    return certifiedRoot({ rootCaKey: randomP256Key(randomBytes), k256 }, NOW);
  }),
  0,
);
const [booting, running] = [await verified(tdx()), await verified(await booted(tdx()))];
type Pair = readonly [root: number, app: number];

function proofOf([rootEpoch, appEpoch]: Pair, end = NOW, { appId } = app): Uint8Array {
  const key = keyring.at(rootEpoch).deriver.proofKey(appId, { rootEpoch, appEpoch });
  return makeProof(key, running.reportData, BigInt(end));
}

function outcomeOf(
  request: Partial<ProofRequest>,
  decided = {},
  [rootEpoch, appEpoch]: Pair = [0, 0],
  isWaived = false,
) {
  const decision = { gatewayAppId: '', ...decided };
  const allowed = { appId: hex(app.appId), decision, granted: { rootEpoch, appEpoch }, keyring };
  try {
    checkProof({ verified: running, ...request }, allowed, {
      insecureKeysWithoutProof: isWaived,
      clock: () => NOW + 0.5,
    });
    return 'accepted';
  } catch (error) {
    return (error as { code?: string }).code;
  }
}

it('demands a proof only of ordered evidence, in the request or of its session, unless that is waived', () => {
  const garbage = { proof: randomBytes(48) };
  for (const request of [
    {},
    { proof: new Uint8Array() },
    { verified: booting, boundMachine: running },
    { boundMachine: booting },
  ])
    expect(outcomeOf(request)).toBe('PROOF_MISSING');
  expect(outcomeOf({}, { insecureKeysWithoutProof: false })).toBe('PROOF_MISSING');
  for (const request of [{ verified: booting }, { verified: booting, boundMachine: booting }, { needsNoProof: true }])
    expect(outcomeOf({ ...request, ...garbage })).toBe('accepted');
  expect(outcomeOf(garbage, { insecureKeysWithoutProof: true })).toBe('accepted');
  expect(outcomeOf(garbage, {}, [0, 0], true)).toBe('accepted');
});

it('takes a proof of any held epoch, and none with a changed byte, of another application or for other evidence', () => {
  const proof = proofOf([3, 7]);
  expect(outcomeOf({ proof })).toBe('accepted');
  for (let at = 0; at < proof.length; at++)
    expect(outcomeOf({ proof: Uint8Array.from(proof).with(at, (proof[at] ?? 0) ^ 7) }), `byte ${at}`).toBe(
      'PROOF_INVALID',
    );
  for (const wrong of [
    proof.subarray(1),
    Buffer.concat([proof, proof]),
    proofOf([3, 7], NOW, { ...app, appId: randomBytes(20) }),
  ])
    expect(outcomeOf({ proof: wrong })).toBe('PROOF_INVALID');
  expect(outcomeOf({ proof, verified: { ...running, reportData: randomBytes(64) } })).toBe('PROOF_INVALID');
  expect(outcomeOf({ proof: proofOf([3, 7], NOW - 1) })).toBe('PROOF_EXPIRED');
});

it('does not take a proof that it has just accepted as one of another application', () => {
  const proof = proofOf([0, 0]);
  expect(outcomeOf({ proof })).toBe('accepted');
  const granted = { rootEpoch: 0, appEpoch: 0 };
  const other = { appId: hex(randomBytes(20)), decision: { gatewayAppId: '' }, granted, keyring };
  const rules = { insecureKeysWithoutProof: false, clock: () => NOW };
  expect(() => checkProof({ verified: running, proof }, other, rules)).toThrow(
    expect.objectContaining({ code: 'PROOF_INVALID' }),
  );
});

it.each([
  ['before the root after the leak is current', 1, undefined, [0, 0], [1, 5], 'accepted'],
  ['of a leaked root, for itself', 2, undefined, [1, 1], [1, 1], 'KEYS_LEAKED'],
  ['of a leaked root, for earlier keys', 2, undefined, [1, 1], [0, 0], 'KEYS_LEAKED'],
  ['of a leaked root, for the next', 2, undefined, [1, 1], [2, 1], 'KEYS_LEAKED'],
  ['of a leaked root, for a later leaked one', 3, undefined, [0, 1], [1, 0], 'KEYS_LEAKED'],
  ['of a leaked root, for a later app epoch', 2, undefined, [1, 1], [1, 2], 'KEYS_LEAKED'],
  ['of the root after the leak', 3, undefined, [2, 0], [3, 1], 'accepted'],
  ['of a leaked app epoch, for itself', 0, 1, [0, 1], [0, 1], 'KEYS_LEAKED'],
  ['of a leaked app epoch, for the next', 0, 1, [0, 1], [0, 2], 'KEYS_LEAKED'],
  ['of the first leaked app epoch, for the next', 0, 0, [0, 0], [0, 1], 'KEYS_LEAKED'],
  ['of the app epoch after the leak', 0, 1, [0, 2], [0, 3], 'accepted'],
] as const)('a proof %s', (_, rootEpoch, leakedAppEpoch, proved, granted, outcome) => {
  expect(outcomeOf({ proof: proofOf(proved) }, { epochs: { rootEpoch }, leakedAppEpoch }, granted)).toBe(outcome);
});
