import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { onTestFinished } from 'vitest';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { sequence } from '../der.ts';
import { certificate, extension, type TestCertificate, testKey } from '../mini-ca.ts';

/** In the form that OpenSSL reads, whatever the length. */
export const pem = (...all: TestCertificate[]): string => all.map(({ der }) => certificatePem(der)).join('');

/** A root, or with `issuer` an intermediate. CAs of one name have one key. */
export const authority = (subject: string, more: Partial<Parameters<typeof certificate>[0]> = {}): TestCertificate =>
  certificate({ subject, key: testKey(subject), extensions: [extension.ca()], ...more });

/** The key of every server. */
export const SERVER_KEY = testKey('provider');

/** A server's certificate. */
export function issuedBy(issuer: TestCertificate, ...hosts: string[]): TestCertificate {
  const names = sequence(...hosts.map((host) => Buffer.concat([Buffer.of(0x82, host.length), Buffer.from(host)])));
  return certificate({ subject: 'server', key: SERVER_KEY, issuer, extensions: [{ oid: '2.5.29.17', value: names }] });
}

/** Makes these the CAs that Node trusts in this process, until the test ends. */
export function trustPublicly(...cas: TestCertificate[]): void {
  const before = getCACertificates('default');
  setDefaultCACertificates(cas.map((ca) => pem(ca)));
  onTestFinished(() => setDefaultCACertificates(before));
}
