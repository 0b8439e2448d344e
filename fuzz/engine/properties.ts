import { DstackError } from '../../src/lib/errors/base.ts';
import { check } from './target.ts';

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}

/**
 * Checks that the parts of a decoded document together are no longer than the document, which contains each at most
 * once.
 */
export function checkBounded(parts: readonly Uint8Array[], input: Uint8Array): void {
  check(
    parts.reduce((sum, part) => sum + part.length, 0) <= input.length,
    'what was decoded is no longer than the input',
  );
}

/**
 * Runs all `decoders` on the same input; each may refuse it with one of `refusals`.
 * @throws DstackError the last refusal, when all refused; any other error at once
 */
export function anyOf(refusals: ReadonlySet<string>, decoders: readonly (() => void)[]): void {
  const refused: DstackError[] = [];
  for (const decode of decoders) {
    try {
      decode();
    } catch (error) {
      if (!(error instanceof DstackError) || !refusals.has(error.code)) throw error;
      refused.push(error);
    }
  }
  const last = refused.at(-1);
  if (last !== undefined && refused.length === decoders.length) throw last;
}

export function textOf(input: Uint8Array): string {
  return Buffer.from(input).toString('utf8');
}
