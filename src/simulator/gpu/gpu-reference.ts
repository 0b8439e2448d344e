import { createHash, sign } from 'node:crypto';
import { hex } from '../../lib/encoding/hex.ts';
import { parseXml, type XmlElement } from '../../lib/encoding/xml.ts';
import { canonicalXml } from '../../lib/encoding/xml-canonical.ts';
import type { DevelopmentChain } from './gpu-pki.ts';
import { developmentMeasurement } from './gpu-report.ts';

const SIGNATURE = 'http://www.w3.org/2000/09/xmldsig#';
const CANONICAL = 'http://www.w3.org/2006/12/xml-c14n11';
const MORE = 'http://www.w3.org/2001/04/xmldsig-more#';

/**
 * A file of reference measurements in the form of NVIDIA's (notes/gpu-evidence.md section 4.3).
 * @param indices measurements it is about
 */
export function signReference(
  { key, certificates }: DevelopmentChain,
  { version, indices }: { readonly version: string; readonly indices: readonly number[] },
): Uint8Array {
  const records = indices.map(
    (index) =>
      `<Resource type="Measurement" index="${index}" active="True" alternatives="1" h:Hash0="${hex(developmentMeasurement(index))}" size="48"/>`,
  );
  const file = (signature: string): string =>
    `<SoftwareIdentity xmlns="http://standards.iso.org/iso/19770/-2/2015/schema.xsd" xmlns:h="http://www.w3.org/2001/04/xmlenc#sha384">
<Meta colloquialVersion="${version}" edition="GPU" product="GH100"/>
<Payload>${records.join('\n')}</Payload>
${signature}</SoftwareIdentity>`;
  const digest = createHash('sha384')
    .update(canonicalXml(parseXml(Buffer.from(file('')))))
    .digest('base64');
  const chain = certificates.map((der) => `<X509Certificate>${Buffer.from(der).toString('base64')}</X509Certificate>`);
  const signed = (value: string): string =>
    file(`<Signature xmlns="${SIGNATURE}">${signedInfo(digest)}<SignatureValue>${value}</SignatureValue>\
<KeyInfo><X509Data>${chain.join('')}</X509Data></KeyInfo></Signature>`);
  const info = canonicalXml(find(find(parseXml(Buffer.from(signed(''))), 'Signature'), 'SignedInfo'));
  const value = sign('sha384', Buffer.from(info), { key: key.privateKey, dsaEncoding: 'ieee-p1363' });
  return Buffer.from(signed(value.toString('base64')));
}

function signedInfo(digest: string): string {
  const algorithm = (name: string, uri: string): string => `<${name} Algorithm="${uri}"/>`;
  const transforms = [`${SIGNATURE}enveloped-signature`, CANONICAL].map((uri) => algorithm('Transform', uri));
  const reference = `<Transforms>${transforms.join('')}</Transforms>${algorithm('DigestMethod', `${MORE}sha384`)}<DigestValue>${digest}</DigestValue>`;
  return `<SignedInfo>${algorithm('CanonicalizationMethod', CANONICAL)}${algorithm('SignatureMethod', `${MORE}ecdsa-sha384`)}\
<Reference URI="">${reference}</Reference></SignedInfo>`;
}

function find({ children }: XmlElement, name: string): XmlElement {
  const found = children.find((child) => typeof child !== 'string' && child.local === name);
  if (found === undefined || typeof found === 'string') throw new TypeError(`no ${name}`);
  return found;
}
