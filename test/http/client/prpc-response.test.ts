import { expect, it } from 'vitest';
import { readPrpcResponse } from '../../../src/http/client/prpc-response.ts';
import { FormatError } from '../../../src/lib/errors/format-error.ts';

const read = (text: string) => readPrpcResponse(Buffer.from(text));
const NOTHING = { fields: null, error: null, code: null };

it('reads the fields of a result, and the text and code of a refusal', () => {
  expect(read('{"key":"00"}')).toEqual({ ...NOTHING, fields: { key: '00' } });
  expect(read('{"error":"no","code":"DENIED"}')).toMatchObject({ error: 'no', code: 'DENIED' });
});

it('takes only strings for text and code', () => {
  expect(read('{"error":{"code":404},"code":7}')).toMatchObject({ error: null, code: null });
});

it.each(['null', '[]', '"text"'])('%s is JSON without fields', (text) => {
  expect(read(text)).toEqual(NOTHING);
});

it('says why a body is not JSON within the limits', () => {
  expect(read('<html>')).toEqual({ ...NOTHING, parseError: expect.any(SyntaxError) });
  const deep = `{"a":${'['.repeat(10_000)}${']'.repeat(10_000)}}`;
  expect(read(deep)).toEqual({ ...NOTHING, parseError: expect.any(FormatError) });
});
