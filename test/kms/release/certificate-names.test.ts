import { expect, it } from 'vitest';
import { ReservedNames } from '../../../src/kms/release/certificate-names.ts';

const OWN = ['kms.example.com', 'localhost', 'xn--kms-dma.example', '10.0.0.5', '2001:db8::5'];
const reserved = new ReservedNames(['', ...OWN]);
const asSubject = (subject: string) => () => reserved.check({ subject, subjectAltNames: [] });
const asName = (name: string) => () => reserved.check({ subject: 'app', subjectAltNames: ['app.test', name] });

it.each(['kms.example.com', 'KMS.Example.com', '*.example.com', '10.0.0.5', '::ffff:10.0.0.5', '2001:db8:0::5'])(
  '%j is a name of the KMS',
  (name) => {
    for (const check of [asSubject(name), asName(name)]) expect(check).toThrow('is a name of the KMS');
  },
);

it.each(['kms.example.com.', ' kms.example.com ', 'kmsé.example', ' 2001:db8::5 ', '10.0.0.5.', '0xa.5'])(
  '%j as a subject is the KMS to some client',
  (subject) => expect(asSubject(subject)).toThrow('is a name of the KMS'),
);

it.each([
  'example.com',
  'a.kms.example.com',
  '*.kms.example.com',
  '*.com',
  '*.localhost',
  'my_app-1.test',
  '1a',
  '1.2.c',
  '*.a.0x1',
  'a.b1',
  '10.0.0.6',
  '2001:db9::5',
  '::1:10.0.0.5',
  `${'a'.repeat(63)}.b`,
  `${'a.'.repeat(126)}b`,
])('%j may be certified', (name) => {
  for (const check of [asSubject(name), asName(name)]) expect(check).not.toThrow();
});

it.each([
  '',
  '*',
  'a b',
  'a..b',
  'a.*.b',
  '-a',
  'a-',
  'a.b.',
  'a.b.12',
  `${'a'.repeat(64)}.b`,
  `${'a.'.repeat(126)}bc`,
])('%j is no alternative name', (name) => expect(asName(name)).toThrow('neither a host name nor an IP address'));

it('a subject is any text without a control character or a stray *', () => {
  for (const subject of ['', 'My App: 1']) expect(asSubject(subject)).not.toThrow();
  expect(asSubject('kms.example.com\0.app.test')).toThrow('control character');
  expect(asSubject('k*.example.com')).toThrow('must be a wildcard name');
});

it.each([
  ['app.test', OWN],
  ['otherkms.example.com', OWN],
  ['a.kms.example.com', OWN.slice(1)],
  ['*.kms.example.com', OWN.slice(1)],
])("for %s, the application's CA excludes the names of the KMS that are not above it", (name, excluded) => {
  expect(reserved.toExclude({ subject: name, subjectAltNames: [] })).toEqual(excluded);
  expect(reserved.toExclude({ subject: 'app', subjectAltNames: [name] })).toEqual(excluded);
});
