import { expect, it } from 'vitest';
import { validityOf } from '../../../src/verifier/collateral/certificate-validity.ts';
import { certificate, pem, testKey } from '../../support/mini-ca.ts';

const [issuedAt, endsAt] = [1_700_000_000, 1_800_000_000];
const root = certificate({ subject: 'root', key: testKey('root') });
const ca = certificate({ subject: 'ca', key: testKey('ca'), issuer: root, notBefore: issuedAt, notAfter: endsAt });

it.each([
  ['certificate', ca.der, ca.der.subarray(1)],
  ['amd-chain', Buffer.from(pem(ca, root)), Buffer.from(pem(ca, { der: root.der.subarray(1) }))],
] as const)(
  'a response of the kind %s lasts as long as its first certificate, and must be whole',
  (kind, whole, cut) => {
    expect(validityOf(whole, kind, 'https://vendor.invalid')).toEqual({ issuedAt, endsAt });
    expect(() => validityOf(cut, kind, 'https://vendor.invalid')).toThrow(
      expect.objectContaining({ code: 'COLLATERAL_ANSWER_INVALID', cause: expect.any(Error) }),
    );
  },
);
