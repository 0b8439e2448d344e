import { expect, it } from 'vitest';
import { gpuPolicyHash } from '../../../src/attestation/launch/compose-digests.js';
import { JsonFields } from '../../../src/lib/encoding/json-fields.js';

it.each([{ rule: [] }, { rule: { allow: true } }])('the nested GPU policy %j has no hash', (policy) => {
  const compose = new JsonFields({ requirements: { gpu_policy: policy } }, 'compose', (detail) => new Error(detail));
  expect(() => gpuPolicyHash(compose)).toThrow('rule is a list or an object');
});
