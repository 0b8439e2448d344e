import { expect, it } from 'vitest';
import { certificateCheck } from '../../../src/attestation/verdict/certificate.ts';
import { certificate, type CertificateOptions, extension, testKey } from '../../support/mini-ca.ts';

const NOW = Date.parse('2027-01-01T00:00:00Z') / 1000;
const named = (subject: string) => ({ subject, key: testKey(subject) });
const [leaf, ca, root] = [named('leaf'), named('ca'), named('root')];
type Changes = Partial<Record<'leaf' | 'ca' | 'root', Partial<CertificateOptions>>>;

const chain = (changes: Changes = {}): Uint8Array[] => [
  certificate({ ...leaf, issuer: ca, notBefore: NOW, notAfter: NOW, ...changes.leaf }).der,
  certificate({ ...ca, issuer: root, extensions: [extension.ca(0)], ...changes.ca }).der,
  certificate({ ...root, extensions: [extension.ca(1)], ...changes.root }).der,
];

it.each([
  ['with its chain', 'affirming', chain()],
  ['under a root without a path length', 'affirming', chain({ root: { extensions: [extension.ca()] } })],
  ['under CAs that sign each other', 'affirming', chain({ root: { issuer: ca } })],
  ['that signs itself', 'affirming', chain({ leaf: { issuer: leaf } })],
  ['without its issuer', 'warning', chain().toSpliced(1, 1)],
])('a certificate %s is %s', (_, tier, given) => {
  expect(certificateCheck(given, NOW)).toEqual({ tier, value: '2027-01-01T00:00:00Z', refusal: null });
});

it.each<[string, string, Changes]>([
  ['CERTIFICATE_EXPIRED', 'around the evidence', { leaf: { notBefore: NOW - 9, notAfter: NOW - 1 } }],
  ['CERTIFICATE_EXPIRED', 'certificate 3', { root: { notAfter: NOW - 1 } }],
  ['CERTIFICATE_NOT_YET_VALID', 'certificate 2', { ca: { notBefore: NOW + 1 } }],
  ['CERTIFICATE_SIGNATURE_INVALID', 'around the evidence', { ca: { key: leaf.key } }],
  ['END_ENTITY_USED_AS_CA', 'around the evidence', { ca: { extensions: [] } }],
  ['PATH_LENGTH_EXCEEDED', 'certificate 2', { root: { extensions: [extension.ca(0)] } }],
])('refuses with %s: %s', (code, subject, changes) => {
  expect(certificateCheck(chain(changes), NOW)).toMatchObject({
    tier: 'contraindicated',
    refusal: { code, message: expect.stringContaining(subject) },
  });
});
