import { TarReader } from '../../src/lib/encoding/tar.ts';
import { check, type StructuredMutator, type Target } from '../engine/target.ts';

const BLOCK = 512;

/** Changes a byte of a header, and makes its checksum right again. */
const mutateHeader: StructuredMutator = (input, random) => {
  if (input.length < BLOCK) return null;
  const changed = Buffer.from(input);
  const at = random.below(Math.floor(input.length / BLOCK)) * BLOCK;
  changed[at + random.pick([0, 124, 130, 134, 156, 257, 345])] = random.below(256);
  changed.fill(' ', at + 148, at + 156);
  const sum = changed.subarray(at, at + BLOCK).reduce((total, byte) => total + byte, 0);
  changed.write(`${sum.toString(8).padStart(6, '0')}\0`, at + 148);
  return changed;
};

/** Archives of OS images, which come from the network. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set(['TAR_MALFORMED']),
  dictionary: ['ustar\0', 'ustar  \0', '00000000010', '../', './'].map((text) => Buffer.from(text)),
  mutators: [mutateHeader],
  run: (input) => {
    const [whole, pieces] = [read(input, input.length), read(input, 100)];
    check(whole.bytes <= input.length, 'files have no more bytes than the archive');
    check(whole.bytes === pieces.bytes && whole.files === pieces.files, 'the size of the pieces makes no difference');
  },
};

function read(input: Uint8Array, step: number): { readonly files: number; readonly bytes: number } {
  const reader = new TarReader();
  const found = { files: 0, bytes: 0 };
  for (let at = 0; at < input.length; at += step)
    for (const piece of reader.read(input.subarray(at, at + step))) {
      if (piece instanceof Uint8Array) found.bytes += piece.length;
      else found.files++;
    }
  reader.end();
  return found;
}
