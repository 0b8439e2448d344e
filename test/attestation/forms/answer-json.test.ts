import { expect, it } from 'vitest';
import { readAnswerJson } from '../../../src/attestation/forms/answer-json.js';
import { readJson } from '../../../src/lib/encoding/json.js';

function outcome(read: (text: string) => unknown, text: string): unknown {
  try {
    return read(text);
  } catch (error) {
    return error;
  }
}

it.each([
  '{"a":1,"a":1}',
  '{"a":1,"\\u0061":2}',
  '[{"a":{"b":":","b":"\\":"}}]',
  '{"a":{"b":1},"a":{"b":1,"c":2}}',
  '{"a\\\\":1,"a\\\\":2}',
  '{"__proto__":1,"__proto__":2}',
  '{"__proto__":{"a":"\\\\"},"b:":["\\":\u2028",null]}',
  '{"a":1,}',
  'null',
  ...[16, 17, 128, 129].map((depth) => '['.repeat(depth) + ']'.repeat(depth)),
])('reads text %# as strictly as readJson', (text) => {
  expect(outcome(readAnswerJson, text)).toEqual(outcome(readJson, text));
});
