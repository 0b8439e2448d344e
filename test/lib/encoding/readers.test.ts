import { homedir } from 'node:os';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { readEnum } from '../../../src/lib/encoding/enum.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { readHost } from '../../../src/lib/encoding/host.ts';
import { type DuplicateKey, readJson } from '../../../src/lib/encoding/json.ts';
import { unwrapResponse } from '../../../src/lib/encoding/saved-response.ts';
import { decodeExactText, decodeText } from '../../../src/lib/encoding/text.ts';
import { readTime } from '../../../src/lib/encoding/time.ts';
import { FormatError, tryRead } from '../../../src/lib/errors/format-error.ts';
import { readPath } from '../../../src/lib/files/path.ts';
import { JsonFields } from '../../../src/lib/encoding/json-fields.ts';

const utf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');
const savedForms = (text: string): Buffer[] => [Buffer.from(text), Buffer.from(`\ufeff${text}`)];

describe('text', () => {
  it('is the same with and without a byte order mark', () => {
    for (const bytes of savedForms('Zürich 🔑\r\n')) expect(decodeText(bytes)).toBe('Zürich 🔑\r\n');
  });

  it.each([
    ['Latin-1', Buffer.from('a\nZürich', 'latin1')],
    ['UTF-16', utf16('{}')],
    ['UTF-16 in big-endian order', utf16('{}').swap16()],
    ['UTF-16 without a byte order mark', Buffer.from('{}', 'utf16le')],
    ['UTF-32', Buffer.from('fffe00007b000000', 'hex')],
    ['half a character', Buffer.from('ü').subarray(0, 1)],
  ])('is refused in %s, which leaves nothing behind for the next file', (_name, bytes) => {
    expect(() => decodeText(bytes)).toThrow('is not UTF-8 text: save it as UTF-8');
    expect(decodeText(Buffer.from('\ufeffü'))).toBe('ü');
  });

  it('has no byte order mark where its bytes are hashed', () => {
    expect(decodeExactText(Buffer.from('ü\r\n'))).toBe('ü\r\n');
    expect(() => decodeExactText(Buffer.from('\ufeffü'))).toThrow('begins with a byte order mark');
  });

  it('is unwrapped from every HTTP head, and a binary body stays exact', () => {
    const heads = 'HTTP/1.1 200 Connection established\r\n\r\nHTTP/2 404 \na: b\n\n';
    for (const bytes of savedForms(`${heads} {}\n`))
      expect(unwrapResponse(bytes)).toMatchObject({ status: 404, text: '{}' });
    const body = Buffer.from([10, 0, 0x81, 32]);
    expect(unwrapResponse(Buffer.concat([Buffer.from(heads), body])).body).toEqual(body);
    expect(unwrapResponse(body)).toEqual({ status: null, body, text: expect.any(FormatError) });
  });
});

describe('JSON', () => {
  it.each([
    ['line 2, column 6: trailing comma', '{\n"a":1,\n}'],
    ['line 1, column 14: a.0.b is there twice', '{"a":[{"b":1,"\\u0062":2}]}'],
    ['keys and text need double quotes', '{“a”:1}'],
    ['no comments', '{} // a'],
    ['invisible character', '\ufeff{}'],
    ['it is empty', ' '],
    ['ends before', '{"a":1'],
    ['a web page or XML', '<html>'],
    ['escapes in a string', `"${'\\n'.repeat(1e6 + 1)}`],
    ['blanks in a row', `[${' '.repeat(1e6 + 1)}`],
    ['deeper than 128', '['.repeat(129)],
    ['keys and values', `[${'0,'.repeat(1e6)}0]`],
  ])('is refused with "%s"', (reason, text) => expect(() => readJson(text)).toThrow(reason));

  it.each([
    '{"a":1,"a":1}',
    '[{"a":{"b":":","b":"\\":"}}]',
    '{"a":{"b":1},"a":{"b":1,"c":2}}',
    '{"a":[1],"a":[1]}',
    '{"a\\\\":1,"a\\\\":2}',
    '{"__proto__":1,"__proto__":2}',
  ])('has a duplicate key in %s', (text) => expect(() => readJson(text)).toThrow('duplicate key'));

  it('may have any number of escapes in a string, if it has no mistake', () => {
    const value = { a: [{ 'b:': '":\n'.repeat(1e6) }, null] };
    expect(readJson(JSON.stringify(value))).toEqual(value);
  });

  it('has only texts in a list of texts', () => {
    const fields = JsonFields.parse('{"names":["a",1]}', 'answer', null, (detail) => new FormatError(detail));
    expect(() => fields.strings('names', 2)).toThrow('names holds something other than texts');
  });

  it('reports duplicates to a caller that handles them', () => {
    const found: DuplicateKey[] = [];
    expect(readJson('{"a":{"a":1},"a":2}', (key) => found.push(key))).toEqual({ a: 2 });
    expect(found).toEqual([{ path: ['a'], position: 'line 1, column 14', isSameValue: false }]);
  });

  it('accepts exactly what JSON.parse accepts', async () => {
    const edit = fc.constantFrom('', ...'"\\,:[]{}0-+.eu/ \t\r\n\v\f\0\u00a0\u2028\ufeff');
    const agrees = fc.property(fc.json(), fc.nat(), edit, fc.nat(1), (json, place, inserted, removed) => {
      const at = place % (json.length + 1);
      const text = json.slice(0, at) + inserted + json.slice(at + removed);
      const value = tryRead(() => readJson(text, () => {}));
      if (value instanceof FormatError) expect(() => JSON.parse(text)).toThrow(SyntaxError);
      else expect(value).toEqual(JSON.parse(text));
    });
    await fc.assert(agrees, { seed: 1, numRuns: 1000 });
  });
});

describe('values', () => {
  it('reads hex of the length that a field has', () => {
    for (const text of ['12ab', '0x12Ab', '0X12AB\n']) expect(hex(readHex(text, 2))).toBe('12ab');
    expect(() => readHex('a'.repeat(63), 32)).toThrow('63 digits, not 64');
    expect(() => readHex('abc')).toThrow('odd number');
    expect(() => readHex('abcd', 0, 1)).toThrow('at most 1');
    expect(() => readHex('zz')).toThrow('0-9 and a-f');
  });

  it('reads times as UTC unless they have a zone', () => {
    for (const text of [
      '2026-12-26',
      '2026-12-26T00:00',
      '2026-12-26 09:00:00 +0900',
      '2026-12-25T23:00:00,0-01',
      '1798243200',
    ])
      expect(readTime(text).toISOString()).toBe('2026-12-26T00:00:00.000Z');
    for (const text of ['', '20261226', '01/12/2026', '2026-02-30', '2026-13-01', '2026-12-26T25:00', '1798243200000'])
      expect(() => readTime(text), text).toThrow(FormatError);
  });

  it('reads hosts', () => {
    for (const text of ['kms_1', 'KMS.example.', '0.0.0.0', '::', 'fe80::1%eth0']) expect(readHost(text)).toBe(text);
    expect(readHost('[::1]')).toBe('::1');
    for (const text of ['', 'a b', 'a..b', '1.2.3', '1.2.3.256', 'https://a', 'ü.example', ':::'])
      expect(() => readHost(text), text).toThrow(FormatError);
    for (const text of ['a:1', '[::1]:1']) expect(() => readHost(text, 'rpc.port')).toThrow('belongs in rpc.port');
  });

  it('reads words of a list', () => {
    expect(readEnum('A', ['A'])).toBe('A');
    expect(() => readEnum('up_to_date', ['UpToDate', 'A'])).toThrow('one of UpToDate, A (did you mean UpToDate?)');
  });

  it('reads paths', () => {
    expect(['~/keys', 'a/~'].map(readPath)).toEqual([`${homedir()}/keys`, 'a/~']);
    for (const text of ['', 'a\n', '~root/a']) expect(() => readPath(text)).toThrow(FormatError);
  });
});
