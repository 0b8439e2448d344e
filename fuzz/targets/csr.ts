import { CSR_CONFIRM, type Csr, decodeCsr, encodeCsrV2 } from '../../src/lib/x509/csr.ts';
import { throughCodec } from '../engine/codec-mutator.ts';
import { anyOf, sameBytes } from '../engine/properties.ts';
import { check, type Target } from '../engine/target.ts';

const refusals = new Set(['INVALID_ARGUMENT']);

/**
 * Certificate requests, decoded as version 1 and as version 2. Version 2 has a single encoding, so encoding must give
 * the same bytes.
 */
export const target: Target = {
  maxLength: 1 << 14,
  refusals,
  dictionary: [
    Buffer.from(CSR_CONFIRM),
    Uint8Array.of(CSR_CONFIRM.length << 2),
    Uint8Array.of(1, 0),
    Uint8Array.of(0xfd, 0xff),
    Uint8Array.of(3, 255, 255, 255, 255),
  ],
  mutators: [
    throughCodec(
      (input) => decodeCsr(input, 2),
      (tree) => encode(tree as Csr),
    ),
  ],
  run: (input) =>
    anyOf(refusals, [
      () => void decodeCsr(input, 1),
      () => {
        const request = decodeCsr(input, 2);
        if (request.confirm === CSR_CONFIRM)
          check(sameBytes(encode(request), input), 'an accepted request encodes to the bytes it came in');
      },
    ]),
};

function encode({ spki, config, evidence }: Csr): Uint8Array {
  return encodeCsrV2(spki, config, evidence.version === 2 ? evidence.attestation : evidence.quote);
}
