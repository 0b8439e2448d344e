import { certificate, extension, type TestCertificate, testKey } from '../mini-ca.js';

/** A root, or with `issuer` an intermediate. CAs of one name have one key. */
export const authority = (subject: string, more: Partial<Parameters<typeof certificate>[0]> = {}): TestCertificate =>
  certificate({ subject, key: testKey(subject), extensions: [extension.ca()], ...more });
