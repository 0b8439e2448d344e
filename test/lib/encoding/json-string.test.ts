import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { closingQuote } from '../../../src/lib/encoding/json-string.ts';

it('finds the end of any string, whatever follows it', async () => {
  const text = fc.string({ unit: fc.constantFrom('\\', '"', 'a', '\n') });
  const property = fc.property(text, text, (value, after) => {
    const literal = JSON.stringify(value);
    expect(closingQuote(`\\${literal}${after}`, 2)).toBe(literal.length);
    expect(closingQuote(literal.slice(0, -1), 1)).toBe(-1);
  });
  await fc.assert(property, { seed: 1 });
});
