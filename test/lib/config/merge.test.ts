import { expect, it } from 'vitest';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { refusedWith } from '../../support/refused-with.ts';

const DEEP = `${'{"a":'.repeat(9)}{}${'}'.repeat(9)}`;

it.each([
  ['{}', '[]', 'is not a table'],
  ['null', '{}', 'is not a table'],
  [DEEP, DEEP, 'nests deeper than 8 tables'],
  ['{"a":{}}', '{"a":{"__proto__":{"b":1}}}', 'has a __proto__ key'],
])('%s is not merged with %s', (earlier, later, text) => {
  expect(() => mergeDocuments(JSON.parse(earlier), JSON.parse(later))).toThrow(refusedWith('CONFIG_MALFORMED', text));
});
