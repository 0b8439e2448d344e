import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { p256ChildKey } from '../../../src/lib/crypto/p256.ts';
import { createDevelopmentNitroPki } from '../../../src/simulator/nitro/nitro-pki.ts';
import { createDevelopmentSnpPki, DEVELOPMENT_KDS } from '../../../src/simulator/snp/snp-pki.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from '../../../src/simulator/tpm/tpm-pki.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { toHex } from '../../support/bytes.ts';
import {
  contentOf,
  extensions,
  extensionsUnder,
  isSigned,
  keyOf,
  type Statement,
  writtenLike,
} from '../../support/x509/independent.ts';
import { appCaKey, appId, appKey, CREATED, issued, keys, NOW, seed } from '../../support/x509/issued-certificates.ts';

const { names, keyUsage, extendedKeyUsage, subjectKey, authorityKey, basicConstraints, excludedNames } = extensions;
const { dstack, issuerAt, revocationList } = extensions;
const SERVER_AUTH = '1.3.6.1.5.5.7.3.1';
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const EK_CERTIFICATE = '2.23.133.8.1';

const keyId = (spki: Uint8Array): string => createHash('sha256').update(spki).digest('hex').slice(0, 40);

/** The library, told what the certificate should say, writes the same bytes, and finds it signed by its issuer. */
async function expectSame(der: Uint8Array, issuer: Uint8Array, statement: Statement): Promise<void> {
  expect(toHex(await writtenLike(der, statement))).toBe(toHex(der));
  expect(await isSigned(der, issuer)).toBe(true);
}

describe('@peculiar/x509 writes byte for byte what we issue', () => {
  const ROOT = { O: 'Dstack', CN: 'Dstack KMS CA' };
  const TEMP_CA = { O: 'Dstack', CN: 'Dstack Client Temp CA' };
  const APP_CA = { O: 'Dstack', CN: 'Dstack App CA' };
  const tenYears = (from: number) => ({ notBefore: Date.UTC(1975, 0, 1) / 1000, notAfter: from + 3650 * 86_400 });
  const tlsKey = p256ChildKey(seed, [Buffer.from('path')]);

  /** Serial number and key as notes/kms.md section 5 has them. */
  const of = ({ spki }: { readonly spki: Uint8Array }): Pick<Statement, 'spki' | 'serial'> => {
    const serial = createHash('sha256').update(spki.subarray(26)).digest().subarray(0, 20);
    serial[0] = (serial[0] ?? 0) & 0x7f;
    return { spki, serial: serial.toString('hex') };
  };
  const authority = ({ spki }: { readonly spki: Uint8Array }, pathLength: number) => [
    keyUsage('authority'),
    subjectKey(keyId(spki)),
    basicConstraints(true, pathLength),
  ];
  const usage = (text: string) => dstack(4, Buffer.from(text));

  it('the root of the KMS', () =>
    expectSame(issued.root, issued.root, {
      ...of(keys.rootCaKey),
      ...tenYears(CREATED),
      subject: ROOT,
      issuer: ROOT,
      extensions: authority(keys.rootCaKey, 1),
    }));

  it('the temporary CA', () =>
    expectSame(issued.tempCa, issued.tempCa, {
      ...of(keys.tmpCaKey),
      ...tenYears(CREATED),
      subject: TEMP_CA,
      issuer: TEMP_CA,
      extensions: authority(keys.tmpCaKey, 0),
    }));

  it('the TLS certificate of the KMS, with its evidence', () =>
    expectSame(issued.rpc, issued.root, {
      ...of(keys.rpcKey),
      ...tenYears(NOW),
      subject: { CN: 'kms.example' },
      issuer: ROOT,
      extensions: [
        authorityKey(keyId(keys.rootCaKey.spki)),
        names(['dns', 'kms.example']),
        keyUsage('signature'),
        usage('kms:rpc'),
        dstack(8, contentOf(issued.rpc, 8)),
      ],
    }));

  it('the CA of an application, which may not name the KMS', () =>
    expectSame(issued.appCa, issued.root, {
      ...of(appCaKey),
      ...tenYears(NOW),
      subject: APP_CA,
      issuer: ROOT,
      extensions: [
        authorityKey(keyId(keys.rootCaKey.spki)),
        ...authority(appCaKey, 0),
        excludedNames({ dNSName: 'kms.example' }, { iPAddress: '10.0.0.5/32' }),
        dstack(3, appId),
        usage('app:ca'),
      ],
    }));

  it('SignCert', () =>
    expectSame(issued.appLeaf, issued.appCa, {
      ...of(appKey),
      ...tenYears(NOW),
      subject: { O: 'Örg', CN: 'app' },
      issuer: APP_CA,
      extensions: [
        authorityKey(keyId(appCaKey.spki)),
        names(['dns', '*.app.example'], ['ip', '10.0.0.7'], ['ip', '2001:db8::7']),
        keyUsage('signature'),
        extendedKeyUsage(SERVER_AUTH, CLIENT_AUTH),
        dstack(3, appId),
        dstack(9, contentOf(issued.appLeaf, 9)),
        usage('app:custom'),
        dstack(8, contentOf(issued.appLeaf, 8)),
        dstack(10, new Uint8Array(4)),
      ],
    }));

  it('GetTlsKey, until the last second there is', () =>
    expectSame(issued.tlsLeaf, issued.appCa, {
      ...of(tlsKey),
      notBefore: CREATED,
      notAfter: Date.UTC(9999, 11, 31, 23, 59, 59) / 1000,
      subject: { CN: 'client' },
      issuer: APP_CA,
      extensions: [
        authorityKey(keyId(appCaKey.spki)),
        keyUsage('signature'),
        extendedKeyUsage(CLIENT_AUTH),
        usage('app:custom'),
      ],
    }));
});

describe('@peculiar/x509 writes byte for byte the certificates of the development platform', () => {
  const tdx = createDevelopmentTdxPki(seed);
  const [pck, pckCa, tdxRoot] = parsePemChain(tdx.pckChainPem, 3) as [Uint8Array, Uint8Array, Uint8Array];
  const [tcbSigner] = parsePemChain(tdx.tcbSignerChainPem, 2) as [Uint8Array];
  const nitro = createDevelopmentNitroPki(seed);
  const snp = createDevelopmentSnpPki(seed);
  const tpm = createDevelopmentTpmPki(seed, { base: 'http://pki' });
  const tpmCa = tpm.published.get('http://pki/aia/intermediate.der') ?? new Uint8Array();
  const ofRoot = [issuerAt('http://pki/aia/root.der'), revocationList('http://pki/crl/root.crl')];
  const ofCa = [issuerAt('http://pki/aia/intermediate.der'), revocationList('http://pki/crl/intermediate.crl')];
  const instance = extensionsUnder(tpm.akCert, '1.3.6.1.4.1.11129.2.1.21');

  it.each<[string, string, serial: number, der: Uint8Array, issuer: Uint8Array, Statement['extensions']?]>([
    ['TDX Root CA', 'TDX Root CA', 1, tdxRoot, tdxRoot],
    ['TDX PCK Platform CA', 'TDX Root CA', 2, pckCa, tdxRoot],
    ['TDX TCB Signing', 'TDX Root CA', 3, tcbSigner, tdxRoot],
    ['TDX PCK Certificate', 'TDX PCK Platform CA', 4, pck, pckCa, extensionsUnder(pck, '1.2.840.113741.1.13.1')],
    ['Nitro Enclaves Root CA', 'Nitro Enclaves Root CA', 1, nitro.root, nitro.root],
    ['Nitro Enclave', 'Nitro Enclaves Root CA', 2, nitro.leaf, nitro.root],
    ['ARK-Genoa', 'ARK-Genoa', 1, snp.root, snp.root],
    ['SEV-Genoa', 'ARK-Genoa', 1, snp.intermediate, snp.root, [revocationList(`${DEVELOPMENT_KDS}/vcek/v1/Genoa/crl`)]],
    // Not the leaf: the library writes no serial number 0, which all leaves of AMD's have.
    ['vTPM Root CA', 'vTPM Root CA', 1, tpm.root, tpm.root, [revocationList('http://pki/crl/root.crl')]],
    ['vTPM EK/AK CA', 'vTPM Root CA', 2, tpmCa, tpm.root, ofRoot],
    [
      'vTPM attestation key',
      'vTPM EK/AK CA',
      3,
      tpm.akCert,
      tpmCa,
      [extendedKeyUsage(EK_CERTIFICATE), ...ofCa, ...instance],
    ],
  ])('%s', async (name, issuerName, serial, der, issuer, more = []) => {
    const organization = { O: 'dstack-node development, no hardware' };
    const isCa = / CA$|^ARK|^SEV-Genoa/.test(name);
    await expectSame(der, issuer, {
      subject: { ...organization, CN: `Development ${name}` },
      issuer: { ...organization, CN: `Development ${issuerName}` },
      serial: serial.toString(16).padStart(2, '0'),
      notBefore: Date.UTC(2020, 0, 1) / 1000,
      notAfter: Date.UTC(2100, 0, 1) / 1000,
      spki: keyOf(der),
      extensions: [
        authorityKey(keyId(keyOf(issuer))),
        subjectKey(keyId(keyOf(der))),
        keyUsage(isCa ? 'authority' : 'signature'),
        basicConstraints(isCa),
        ...more,
      ],
    });
  });
});
