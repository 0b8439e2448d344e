import { create, type DescField, ScalarType, toBinary } from '@bufbuild/protobuf';
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.js';
import { KMS } from '../../../gen/dstack/kms/v1/kms_pb.js';
import { flatEncoder } from '../../../src/http/connect/flat-message.js';

const FLAT = [GuestAgent, KMS].flatMap(({ file }) => file.messages).filter((desc) => flatEncoder(desc) !== null);
/** Around each size of a length prefix. */
const LENGTH = fc.constantFrom(0, 1, 127, 128, 16_383, 16_384);

function valuesOf({ scalar, fieldKind }: DescField): fc.Arbitrary<unknown> {
  if (scalar === ScalarType.UINT32) return fc.oneof(LENGTH, fc.constantFrom(2 ** 31, 2 ** 32 - 1));
  const one: fc.Arbitrary<unknown> =
    scalar === ScalarType.STRING
      ? fc.oneof(
          fc.string({ unit: fc.constantFrom('a', '\0', 'é', '€', '𝄞') }),
          fc.constant('half \ud800 a pair'),
          LENGTH.map((n) => 'é'.repeat(n)),
        )
      : fc.oneof(
          fc.uint8Array(),
          LENGTH.map((n) => new Uint8Array(n).fill(7)),
        );
  return fieldKind === 'list' ? fc.array(one, { maxLength: 3 }) : one;
}

it('takes the answer of GetKey, and leaves messages with other numbers to the library', () => {
  expect(FLAT).toContain(GuestAgent.method.getKey.output);
  expect(FLAT).not.toContain(KMS.method.getKey.output);
});

it.each(FLAT)('writes the same bytes as the library: $typeName', (desc) => {
  const fields = Object.fromEntries(desc.fields.map((field) => [field.localName, valuesOf(field)]));
  const same = fc.property(fc.record(fields, { requiredKeys: [] }), (message) => {
    const ours = flatEncoder(desc)?.(message, 5).subarray(5);
    expect(ours?.equals(toBinary(desc, create(desc, message)))).toBe(true);
  });
  fc.assert(same, { seed: 1, numRuns: 40 });
});
