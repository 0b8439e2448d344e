import { expect, it } from 'vitest';
import { judgeEvidence, knownImages, parseExpectFile, recordedSources } from '../../../src/attestation/index.ts';
import { publishedApplication } from '../../support/attestation/published-application.ts';
import { clock } from '../../support/development-kms.ts';

async function refusal(change: object, provider?: 'tpm'): Promise<string | undefined> {
  const { evidence, published, measurements, collateral, tdxRoot } = await publishedApplication(provider);
  const verdict = await judgeEvidence(evidence, {
    at: new Date(clock() * 1000),
    roots: [tdxRoot],
    sources: recordedSources(collateral),
    images: knownImages(measurements),
    accept: ['simulated', 'recording'],
    expected: parseExpectFile(JSON.stringify({ ...published, ...change })),
  });
  return verdict.refusal?.code;
}

it('accepts any listed value, and no other', async () => {
  expect(await refusal({})).toBeUndefined();
  expect(await refusal({ appId: '00'.repeat(20) })).toBe('APP_ID_MISMATCH');
  expect(await refusal({ composeHashes: ['00'.repeat(32)] })).toBe('COMPOSE_HASH_MISMATCH');
  expect(await refusal({ osImages: ['00'.repeat(32), '01'.repeat(32)] })).toMatch(/^IMAGE_/);
  expect(await refusal({ kmsRoots: ['00'.repeat(91)] })).toBe('KMS_ROOT_MISMATCH');
  for (const strict of [true, false, undefined])
    expect(await refusal({ strict, kmsRoots: undefined })).toBe('EXPECTATION_MISSING');
  expect(await refusal({}, 'tpm')).toBe('KMS_ROOT_MISMATCH');
});

it.each([
  [{ version: 2 }, '"version": 1'],
  [{ kmsRoot: [] }, 'has the key kmsRoot'],
  [{ osImages: [] }, 'osImages is not a list'],
  [{ kmsRoots: null }, 'kmsRoots is not a list'],
  [{ composeHashes: ['ab'] }, 'composeHashes.0 is not 32 bytes'],
  [{ composeHashes: undefined, osImages: undefined }, 'names no code'],
  [{ gpus: '2' }, 'gpus is not a number'],
  [{ strict: 'true' }, 'strict is neither true nor false'],
  [{ accept: ['simulated'] }, 'may accept only TCB statuses and advisories'],
  [{ accept: ['outofdate'] }, 'neither an advisory'],
])('never skips a check: %j', async (change, reason) => {
  await expect(refusal(change)).rejects.toThrow(reason);
});
