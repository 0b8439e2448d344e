import { parseReferenceXml, readReference } from '../../src/attestation/gpu/reference.ts';
import { parseXml, type XmlElement } from '../../src/lib/encoding/xml.ts';
import { canonicalXml } from '../../src/lib/encoding/xml-canonical.ts';
import { check, type Target } from '../engine/target.ts';

/** Reference measurements of GPUs: XML, its canonical form, and what is read from it. */
export const target: Target = {
  maxLength: 1 << 13,
  refusals: new Set(['GPU_REFERENCE_MALFORMED']),
  dictionary: [
    '<!DOCTYPE a [<!ENTITY b "c">]>',
    '<![CDATA[',
    '<!--',
    '<?xml ',
    ' xmlns:a="b"',
    ' xmlns="b"',
    '&#x41;',
    '&b;',
    '</',
    '/>',
  ].map((text) => Buffer.from(text)),
  mutators: [],
  run: (input) => {
    const document = parseReferenceXml(input);
    const canonical = canonicalXml(document);
    check(canonicalXml(parseXml(Buffer.from(canonical))) === canonical, 'the canonical form is its own canonical form');
    check(textLength(document) <= input.length, 'nothing in the document expands');
    readReference(document);
  },
};

function textLength({ children, attributes }: XmlElement): number {
  const inner = children.reduce(
    (sum, child) => sum + (typeof child === 'string' ? child.length : textLength(child)),
    0,
  );
  return attributes.reduce((sum, { value }) => sum + value.length, inner);
}
