import { describe, expect, test } from 'vitest';
import { integer } from '../../support/der.ts';
import { certificate, crl, extension, pem, testKey } from '../../support/mini-ca.ts';
import { NOW, pckCa, pckExtension, pckLeaf, root } from '../../support/attestation/mini-platform.ts';
import { carrying, type Case, type Outcome, outcomeOf } from '../../support/attestation/quote-case.ts';

const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';

describe('certificates and lists', () => {
  /** The quote's PCK certificate is issued anew with these changes. */
  const leaf = (changes: Partial<Parameters<typeof certificate>[0]>): Case => {
    const issued = certificate({
      subject: 'p',
      key: pckLeaf.key,
      issuer: pckCa,
      extensions: [pckExtension()],
      ...changes,
    });
    return carrying(pem(issued, pckCa, root));
  };
  const rootList = (changes: Partial<Parameters<typeof crl>[0]>): Case => ({
    replaced: { rootCaCrl: crl({ issuer: root, ...changes }) },
  });
  const pckList = (changes: Partial<Parameters<typeof crl>[0]>): Case => ({
    replaced: { pckCrl: crl({ issuer: pckCa, ...changes }) },
  });
  const rootNamed = (subject: string): Case => ({
    root: certificate({ subject, key: testKey('other root'), extensions: [extension.ca()] }).der,
  });

  test.each<[string, Case, Outcome]>([
    ['root revoked by its own list', rootList({ revoked: [1] }), 'CERTIFICATE_REVOKED'],
    ['no list of the root', rootList({ issuer: pckCa }), 'CRL_NOT_FOUND'],
    [
      'root list signed by another',
      rootList({ issuer: { ...root, key: testKey('mallory') } }),
      'CRL_SIGNATURE_INVALID',
    ],
    ['root list expires at nextUpdate', rootList({ nextUpdate: NOW }), 'CRL_EXPIRED'],
    ['a list that does not parse', { replaced: { pckCrl: new Uint8Array(3) } }, 'CRL_MALFORMED'],
    ['PCK CA revoked', rootList({ revoked: [9, 2] }), 'CERTIFICATE_REVOKED'],
    ['TCB signer revoked', rootList({ revoked: [4] }), 'CERTIFICATE_REVOKED'],
    ['PCK leaf revoked', pckList({ revoked: [3] }), 'CERTIFICATE_REVOKED'],
    ['no list of the PCK CA', pckList({ issuer: root }), 'CRL_NOT_FOUND'],
    ['PCK list expired', pckList({ nextUpdate: NOW }), 'CRL_EXPIRED'],
    ['PCK leaf expired', leaf({ notAfter: NOW - 1 }), 'CERTIFICATE_EXPIRED'],
    ['PCK leaf not yet valid', leaf({ notBefore: NOW + 1 }), 'CERTIFICATE_NOT_YET_VALID'],
    [
      'PCK leaf for client authentication only',
      leaf({ extensions: [pckExtension(), extension.eku(CLIENT_AUTH)] }),
      'EXTENDED_KEY_USAGE_MISSING',
    ],
    [
      'PCESVN of three octets',
      leaf({ extensions: [pckExtension({ pceSvn: integer(0x8000) })] }),
      'PCK_EXTENSION_MALFORMED',
    ],
    ['an unrelated root', rootNamed('Other'), 'CRL_NOT_FOUND'],
    ['a root of the same name with another key', rootNamed(root.subject), 'CRL_SIGNATURE_INVALID'],
    ['a trust anchor that is not a root', { root: pckCa.der }, 'ROOT_NOT_SELF_ISSUED'],
  ])('%s', (_name, given, outcome) => {
    expect(outcomeOf(given)).toBe(outcome);
  });

  test('a serial revoked by one issuer does not revoke the same serial of another', () => {
    expect(outcomeOf(pckList({ revoked: [1, 2, 4] }))).toBe('accepted');
  });

  test('PCESVN of two octets with a leading zero is read', () => {
    const zeroFirst = leaf({ extensions: [pckExtension({ pceSvn: Uint8Array.of(2, 2, 0, 11) })] });
    expect(outcomeOf({ ...zeroFirst, level: { pcesvn: 11 } })).toBe('accepted');
  });
});
