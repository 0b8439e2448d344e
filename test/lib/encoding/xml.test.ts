import { describe, expect, test } from 'vitest';
import { parseXml } from '../../../src/lib/encoding/xml.ts';
import { canonicalXml } from '../../../src/lib/encoding/xml-canonical.ts';
import { refusedWith } from '../../support/refused-with.ts';

const canonical = (text: string): string => canonicalXml(parseXml(Buffer.from(text)));

describe('canonical form', () => {
  test.each([
    ['<?xml version="1.0" encoding="UTF-8"?>\n<a/>\n', '<a></a>'],
    ['<a  c = "1"\n b=\'2\' ></a >', '<a b="2" c="1"></a>'],
    ['<a>&lt;&amp;&#x41;&gt;\r\n"</a>', '<a>&lt;&amp;A&gt;\n"</a>'],
    ['<a b="&quot;&#10;&gt;"/>', '<a b="&quot;&#xA;>"></a>'],
    [
      '<b:a xmlns:b="u" xmlns="v" b:z="1" y="2"><c xmlns="v"/></b:a>',
      '<b:a xmlns="v" xmlns:b="u" y="2" b:z="1"><c></c></b:a>',
    ],
    ['<a xmlns:p="2" xmlns:q="1" p:x="" q:y=""/>', '<a xmlns:p="2" xmlns:q="1" q:y="" p:x=""></a>'],
  ])('of %j', (text, expected) => expect(canonical(text)).toBe(expected));
});

test.each([
  ['a document type', '<!DOCTYPE a><a/>'],
  ['an entity', '<a>&b;</a>'],
  ['a comment', '<a><!-- b --></a>'],
  ['a CDATA section', '<a><![CDATA[b]]></a>'],
  ['a processing instruction', '<a><?b c?></a>'],
  ['an end of another element', '<a><b></a></b>'],
  ['an open element', '<a><b></b>'],
  ['two root elements', '<a/><b/>'],
  ['text outside', '<a/>b'],
  ['an attribute twice', '<a b="1" b="2"/>'],
  ['an attribute twice under two prefixes', '<a xmlns:p="u" xmlns:q="u" p:b="1" q:b="2"/>'],
  ['a prefix without a namespace', '<p:a/>'],
  ['an xml: attribute', '<a xml:lang="en"/>'],
  ['a reference to no character', '<a>&#0;</a>'],
  ['a reference to half a character', '<a>&#xD800;</a>'],
  ['a control character', '<a>\u0001</a>'],
  ['a lone carriage return', '<a>\r</a>'],
  ['17 elements inside each other', `${'<a>'.repeat(17)}${'</a>'.repeat(17)}`],
  ['nothing', ''],
])('%s is refused', (_, text) => {
  expect(() => parseXml(Buffer.from(text))).toThrow(expect.objectContaining({ code: 'XML_MALFORMED' }));
});

test('bytes that are not UTF-8 are refused', () => {
  expect(() => parseXml(Uint8Array.of(0x3c, 0x61, 0xff, 0x2f, 0x3e))).toThrow(
    expect.objectContaining({ code: 'XML_MALFORMED' }),
  );
});

const attributes = (name: string, length: number): string =>
  Array.from({ length }, (_, i) => ` ${name}${i}="u"`).join('');

test.each([
  ['4097 elements', `<a>${'<b/>'.repeat(4096)}</a>`, 'more than 4096 elements'],
  ['65 attributes', `<a${attributes('b', 65)}/>`, 'more than 64 attributes'],
  ['33 namespaces', `<a${attributes('xmlns:p', 32)}><b xmlns="u"/></a>`, 'more than 32 namespaces'],
  ['a prefix declared twice', '<a xmlns:p="u" xmlns:p="v"/>', 'namespace that is not allowed'],
  ['an empty namespace', '<a xmlns=""/>', 'namespace that is not allowed'],
  ['a reserved prefix', '<a xmlns:XML="u"/>', 'namespace that is not allowed'],
  ['the end of a CDATA section', '<a>]]></a>', '"]]>" in a text'],
])('a document with %s is refused', (_, text, reason) => {
  expect(() => parseXml(Buffer.from(text))).toThrow(refusedWith('XML_MALFORMED', reason));
});
