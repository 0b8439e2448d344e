import { X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import {
  contextConstructed,
  contextPrimitive,
  integer,
  octetString,
  oid,
  sequence,
} from '../../../src/lib/encoding/der-write.ts';
import { children, readDer, TAG } from '../../../src/lib/encoding/der.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { buildCertificate } from '../../../src/lib/x509/build.ts';
import type { CertificateToBuild } from '../../../src/lib/x509/build.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { issuerOf } from '../../../src/lib/x509/certificate-authority.ts';
import { subjectNameDer } from '../../../src/lib/x509/name.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import { basicConstraints, keyUsage } from '../../../src/lib/x509/standard-extensions.ts';
import { issuerCertificateUrl } from '../../../src/lib/x509/aia-urls.ts';
import { readCertificateFile } from '../../../src/lib/x509/certificate-file.ts';
import { commonNameOf } from '../../../src/lib/x509/common-name.ts';
import { EXTENSION_OID, PKIX_OID } from '../../../src/lib/x509/oids.ts';
import { identityCa } from '../../../src/lib/x509/svid.ts';
import { fill, hex, thrownBy, toHex } from '../../support/bytes.ts';
import { directoryText } from '../../support/x509/recorded-kms.ts';
import { refusedWith } from '../../support/refused-with.ts';

const key = new P256Key(fill(32, 8));
const name = subjectNameDer({ organization: null, commonName: 'x' });
const plain: CertificateToBuild = {
  serial: hex('01'),
  issuer: name,
  subject: name,
  notBefore: 0,
  notAfter: 2_600_000_000,
  spki: key.spki,
  extensions: [keyUsage(0x80), basicConstraints(true, 3)],
  signer: issuerOf({ organization: null, commonName: 'x' }, key).signer,
};
const good = buildCertificate(plain);

const refused = (der: Uint8Array, code = 'CERTIFICATE_MALFORMED'): void =>
  expect(thrownBy(() => parseCertificate(der))).toMatchObject({ constructor: VerificationError, code });

/**
 * `good` with changed elements of its TBSCertificate. The signature is then invalid, which these tests do not check.
 */
function withTbs(change: (elements: Uint8Array[]) => Uint8Array[]): Uint8Array {
  const [tbs, algorithm, signature] = children(readDer(good));
  if (tbs === undefined || algorithm === undefined || signature === undefined) throw new Error('a certificate');
  return sequence(sequence(...change(children(tbs).map(({ raw }) => raw))), algorithm.raw, signature.raw);
}

const recorded = [
  ...['root-ca.crt', 'tmp-ca.crt', 'rpc.crt'].map(
    (file) => [file, parsePemChain(directoryText(file), 1)[0] ?? fill(0, 0)] as const,
  ),
  ...readdirSync(new URL('../../vectors/roots/', import.meta.url)).map((file) => {
    const bytes = readFileSync(new URL(`../../vectors/roots/${file}`, import.meta.url));
    return [
      file,
      file.endsWith('.pem') ? (parsePemChain(bytes.toString('latin1'), 1)[0] ?? fill(0, 0)) : new Uint8Array(bytes),
    ] as const;
  }),
];

describe('parseCertificate', () => {
  it.each(recorded)('reads %s as the platform does', (_, der) => {
    const certificate = parseCertificate(der);
    // Passed as PEM: in DER the platform first searches for PEM, and would find a certificate of the quote inside the
    // evidence.
    const platform = new X509Certificate(certificatePem(der));
    expect(toHex(certificate.raw)).toBe(platform.raw.toString('hex'));
    expect(BigInt(`0x${toHex(certificate.serial)}`)).toBe(BigInt(`0x${platform.serialNumber}`));
    expect(certificate.notBefore * 1000).toBe(Date.parse(platform.validFrom));
    expect(certificate.notAfter * 1000).toBe(Date.parse(platform.validTo));
    expect(toHex(certificate.spki)).toBe(platform.publicKey.export({ format: 'der', type: 'spki' }).toString('hex'));
  });

  it('reads what was built, field by field', () => {
    const certificate = parseCertificate(good);
    expect(certificate).toMatchObject({
      notBefore: 0,
      notAfter: 2_600_000_000,
      signatureAlgorithmOid: '1.2.840.10045.4.3.2',
    });
    expect(toHex(certificate.issuerRaw)).toBe(toHex(name));
    expect(toHex(certificate.subjectRaw)).toBe(toHex(name));
    expect(toHex(certificate.serial)).toBe('01');
    expect([...certificate.extensions]).toEqual([
      ['2.5.29.15', { critical: true, value: hex('0303078000') }],
      ['2.5.29.19', { critical: true, value: hex('30060101ff020103') }],
    ]);
    expect(key.verify(certificate.tbs, certificate.signature)).toBe(true);
  });

  it('reads a certificate without extensions', () => {
    expect(parseCertificate(buildCertificate({ ...plain, extensions: [] })).extensions.size).toBe(0);
  });

  it('refuses an extension that is there twice', () => {
    refused(buildCertificate({ ...plain, extensions: [keyUsage(0x80), keyUsage(0x80)] }), 'EXTENSION_DUPLICATE');
  });

  it('refuses other versions', () => {
    refused(
      withTbs((elements) => [contextConstructed(0, integer(1)), ...elements.slice(1)]),
      'CERTIFICATE_VERSION_UNSUPPORTED',
    );
    refused(
      withTbs((elements) => elements.slice(1)),
      'CERTIFICATE_VERSION_UNSUPPORTED',
    );
  });

  it('refuses what is not quite a certificate', () => {
    refused(new Uint8Array(0));
    refused(Uint8Array.of(...good, 0));
    refused(good.subarray(0, good.length - 1));
    refused(withTbs((elements) => elements.slice(0, 6)));
    refused(withTbs((elements) => [...elements, contextConstructed(4)]));
    refused(withTbs((elements) => elements.with(1, hex('0200'))));
    refused(withTbs((elements) => elements.with(1, integer(fill(33, 1)))));
    refused(withTbs((elements) => elements.with(2, hex('300a06082a8648ce3d040303'))));
    refused(withTbs((elements) => elements.with(4, hex('3000'))));
    refused(
      withTbs((elements) =>
        elements.with(
          7,
          contextConstructed(3, sequence(sequence(hex('0603551d0f'), hex('010101'), octetString(hex(''))))),
        ),
      ),
    );
    refused(
      buildCertificate({
        ...plain,
        extensions: Array.from({ length: 65 }, (_, i) => ({ oid: `1.2.${i}`, critical: false, value: hex('') })),
      }),
    );
    refused(
      buildCertificate({ ...plain, extensions: [{ oid: '1.2.3', critical: false, value: new Uint8Array(1 << 20) }] }),
    );
  });

  it('reads or refuses any change of a byte, with a VerificationError', async () => {
    await fc.assert(
      fc.property(fc.nat(good.length - 1), fc.nat(255), (at, byte) => {
        const changed = good.slice();
        changed[at] = byte;
        try {
          parseCertificate(changed);
        } catch (error) {
          expect(error).toBeInstanceOf(VerificationError);
        }
      }),
      { numRuns: 2000 },
    );
  });
});

describe('parsePemChain', () => {
  it('reads a chain in order, as it is written, and bounds it', () => {
    const other = buildCertificate({ ...plain, serial: hex('02') });
    const text = certificatePem(good) + certificatePem(other);
    expect(parsePemChain(text, 2)).toEqual([good, other]);
    expect(thrownBy(() => parsePemChain(text, 1))).toMatchObject({
      constructor: VerificationError,
      code: 'CERTIFICATE_MALFORMED',
    });
    expect(thrownBy(() => parsePemChain('', 1))).toMatchObject({
      constructor: VerificationError,
      code: 'CERTIFICATE_MALFORMED',
    });
    expect(certificatePem(good)).toBe(new X509Certificate(good).toString());
  });
});

it.each([
  ['more than 1048576 bytes', certificatePem(good).padEnd(2 ** 20 + 1)],
  ['neither DER nor PEM', toHex(good)],
  ['more than 16 PEM blocks', certificatePem(good).repeat(17)],
  ['base64', certificatePem(good).replace('\nM', '\n*')],
])('a file of certificates is refused with "%s"', (text, file) => {
  expect(() => readCertificateFile(Buffer.from(file))).toThrow(refusedWith('CERTIFICATE_MALFORMED', text));
});

describe("the URL of a certificate's issuer", () => {
  const urlIn = (value: Uint8Array): string | null => {
    const extensions = [{ oid: EXTENSION_OID.authorityInfoAccess, critical: false, value }];
    return issuerCertificateUrl(parseCertificate(buildCertificate({ ...plain, extensions })));
  };

  it.each([
    [6, 2048, true],
    [6, 2049, false],
    [2, 20, false],
  ])('as a name of kind %i with %i characters is taken: %s', (kind, length, isTaken) => {
    const url = 'http://ca.test/'.padEnd(length, 'a');
    const description = sequence(oid(PKIX_OID.caIssuers), contextPrimitive(kind, Buffer.from(url)));
    expect(urlIn(sequence(description))).toBe(isTaken ? url : null);
  });

  it('is refused in a malformed extension', () => {
    expect(() => urlIn(integer(1))).toThrow(refusedWith('EXTENSION_MALFORMED', '1.3.6.1.5.5.7.1.1 is malformed'));
  });
});

it.each([
  ['one', name, 'x'],
  ['two', sequence(readDer(name).value, readDer(name).value), null],
  ['one that is no text', name.with(name.length - 3, TAG.octetString), null],
  ['one that is cut short', name.subarray(0, -1), null],
])('a common name counts only if it is beyond doubt: %s', (_, der, expected) => {
  expect(commonNameOf(der)).toBe(expected);
});

it.each<[string, (faulty: P256Key) => unknown]>([
  ['a CA', (faulty) => issuerOf({ organization: null, commonName: 'x' }, faulty).signer.sign(good)],
  ['an identity CA', (faulty) => identityCa(faulty, 'example.org')],
])('%s gives out no signature that does not verify', (_, sign) => {
  const faulty = Object.assign(new P256Key(fill(32, 9)), { verify: key.verify.bind(key) });
  expect(() => sign(faulty)).toThrow(refusedWith('SIGNATURE_SELF_CHECK_FAILED', 'just made does not verify'));
});
