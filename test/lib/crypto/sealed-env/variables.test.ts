import { expect, it } from 'vitest';
import { decodeVariables, encodeVariables } from '../../../../src/lib/crypto/sealed-env/variables.ts';

const variables = (length: number) => new Map(Array.from({ length }, (_, i) => [`V${i}`, '']));

it('no more variables are encoded than a guest decodes', () => {
  expect(decodeVariables(encodeVariables(variables(1024))).size).toBe(1024);
  expect(() => encodeVariables(variables(1025))).toThrow('has more than 1024 variables');
});
