import { crc32 } from 'node:zlib';
import { EnclaveImageReader } from '../../src/attestation/launch/enclave-image.ts';
import { check, type StructuredMutator, type Target } from '../engine/target.ts';

const HEADER = 548;

/** Changes a byte, and makes the checksum right again. */
const mutateSealed: StructuredMutator = (input, random) => {
  if (input.length < HEADER) return null;
  const changed = Buffer.from(input);
  changed[random.below(changed.length)] = random.below(256);
  changed.writeUInt32BE(crc32(changed.subarray(HEADER), crc32(changed.subarray(0, HEADER - 4))), HEADER - 4);
  return changed;
};

/** Image files of Nitro Enclaves. */
export const target: Target = {
  maxLength: 1 << 12,
  refusals: new Set(['IMAGE_NOT_VERIFIABLE']),
  dictionary: ['.eif', '\0\x01', '\0\x03', '\0\x04'].map((text) => Buffer.from(text, 'latin1')),
  mutators: [mutateSealed],
  run: (input) => {
    check(read(input, input.length).equals(read(input, 100)), 'the size of the pieces makes no difference');
  },
};

function read(input: Uint8Array, step: number): Buffer {
  const reader = new EnclaveImageReader();
  for (let at = 0; at < input.length; at += step) reader.read(input.subarray(at, at + step));
  return Buffer.concat(reader.end());
}
