import { expect, it } from 'vitest';
import { gpuPolicyHash } from '../../../src/attestation/launch/compose-digests.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';

it.each([{ rule: [] }, { rule: { allow: true } }])('the nested GPU policy %j has no hash', (policy) => {
  const compose = new JsonFields({ requirements: { gpu_policy: policy } }, 'compose', (detail) => new Error(detail));
  expect(() => gpuPolicyHash(compose)).toThrow('rule is a list or an object');
});

it('hashes the policy for GPUs as it was written, with its null members', () => {
  const requirements = { gpu_policy: { rego: null, attest_gpu: true } };
  const compose = new JsonFields({ requirements }, 'compose', (detail) => new Error(detail));
  expect(gpuPolicyHash(compose)).toEqual(sha256('{"attest_gpu":true,"rego":null}'));
});
