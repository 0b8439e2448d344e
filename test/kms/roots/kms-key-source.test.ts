import { randomBytes } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { createKmsKeySource } from '../../../src/kms/roots/kms-key-source.ts';
import { clock, machineOf, testApp } from '../../support/development-kms.ts';
import { startTestKms } from '../../support/test-kms.ts';
import { refusedWith } from '../../support/refused-with.ts';

const machine = machineOf(testApp('kms'));
const verifier = createAttestationVerifier({
  roots: { ...vendorRoots(), tdx: machine.root },
  collateral: machine.collateral,
  clock,
});
const source = createKmsKeySource({
  evidence: machine,
  verifier,
  appraisal: STRICT_POLICY,
  requireSessionBinding: false,
  insecureJoinUnbound: false,
  clock,
  random: randomBytes,
});
const HANDED = { temp_ca_key: 'PEM', keys: [{ ca_key: 'PEM', k256_key: '11'.repeat(32) }] };

it.each([
  [{ keys: [] }, 'keys is empty'],
  [{ served_root_hashes: ['ab'] }, 'served_root_hashes holds something other than hashes'],
])('takes no roots from a KMS that answers %j', async (change, text) => {
  const answers = {
    GetSessionEvidence: { status: 400, body: '{"error":"Service not found: GetSessionEvidence"}' },
    GetKmsKey: { status: 200, body: JSON.stringify({ ...HANDED, ...change }) },
  };
  const { url, stop } = await startTestKms({ evidence: machine, answers });
  onTestFinished(stop);
  await expect(source.rootKeys({ url, admit: async () => undefined })).rejects.toEqual(
    refusedWith('KMS_ANSWER_INVALID', text),
  );
});
