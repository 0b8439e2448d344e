import type { StructuredMutator } from './target.ts';
import { mutateTree, type Tree } from './tree.ts';

/**
 * Returns a mutator that decodes the input, changes one value and encodes it again: lengths and counts stay consistent,
 * so the change is not rejected for them. Inputs that `decode` or `encode` cannot handle are left to the byte
 * mutations.
 */
export function throughCodec(
  decode: (input: Uint8Array) => Tree,
  encode: (tree: Tree) => Uint8Array,
): StructuredMutator {
  return (input, random) => {
    try {
      return Uint8Array.from(encode(mutateTree(decode(input), random)));
    } catch {
      // Not a document of this format, or a value the format cannot hold.
      return null;
    }
  };
}

/** JSON documents. */
export const mutateJson = throughCodec(
  (input) => JSON.parse(Buffer.from(input).toString('utf8')) as Tree,
  (tree) => Buffer.from(JSON.stringify(tree), 'utf8'),
);
