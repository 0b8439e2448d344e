import { describe, expect, it } from 'vitest';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { octetString, sequence } from '../../../src/lib/encoding/der-write.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { encodeAppInfo } from '../../../src/lib/x509/app-info-extension.ts';
import type { AppInfo } from '../../../src/lib/x509/app-info-extension.ts';
import { buildCertificate } from '../../../src/lib/x509/build.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import type { Certificate } from '../../../src/lib/x509/certificate.ts';
import { issuerOf } from '../../../src/lib/x509/certificate-authority.ts';
import { dstackExtensions, readEvidence, readSpecialUsage } from '../../../src/lib/x509/dstack-extensions.ts';
import { nestedExtension } from '../../../src/lib/x509/standard-extensions.ts';
import type { ExtensionToWrite } from '../../../src/lib/x509/standard-extensions.ts';
import { ascii, fill, hex, thrownBy, toHex } from '../../support/bytes.ts';
import { readAppId, readAppInfo } from '../../support/x509/app-extensions.ts';

const INFO: AppInfo = {
  appId: fill(20, 1),
  composeHash: fill(32, 2),
  instanceId: fill(20, 3),
  deviceId: fill(32, 4),
  mrSystem: fill(32, 5),
  mrAggregated: fill(32, 6),
  osImageHash: fill(32, 7),
  keyProviderInfo: ascii('{}'),
  initScriptHashes: null,
};
// notes/attestation.md section 9.2.
const EIGHT = `c414${'01'.repeat(20)}c420${'02'.repeat(32)}c414${'03'.repeat(20)}c420${'04'.repeat(32)}c420${'05'.repeat(32)}c420${'06'.repeat(32)}c420${'07'.repeat(32)}c4027b7d`;

const refused = (run: () => unknown): void =>
  expect(thrownBy(run)).toMatchObject({ constructor: VerificationError, code: 'EXTENSION_MALFORMED' });

function certificateWith(extensions: readonly ExtensionToWrite[]): Certificate {
  const key = new P256Key(fill(32, 8));
  const { nameDer, signer } = issuerOf({ organization: null, commonName: 'x' }, key);
  return parseCertificate(
    buildCertificate({
      serial: hex('01'),
      issuer: nameDer,
      subject: nameDer,
      notBefore: 0,
      notAfter: 1,
      spki: key.spki,
      extensions,
      signer,
    }),
  );
}

const extension = (last: number, value: Uint8Array): ExtensionToWrite => ({
  oid: `1.3.6.1.4.1.62397.1.${last}`,
  critical: false,
  value,
});

describe('app info', () => {
  it('is the array of nine of the specification', () => {
    expect(toHex(encodeAppInfo(INFO))).toBe(`99${EIGHT}c0`);
    const bound = { ...INFO, initScriptHashes: [fill(32, 8), fill(32, 9)], keyProviderInfo: fill(300, 1) };
    expect(toHex(encodeAppInfo(bound))).toContain(
      `c5012c${'01'.repeat(300)}92c420${'08'.repeat(32)}c420${'09'.repeat(32)}`,
    );
  });

  it('is bounded', () => {
    expect(() => encodeAppInfo({ ...INFO, keyProviderInfo: fill(1 << 16, 0) })).toThrow(RangeError);
  });
});

describe('extensions of a certificate', () => {
  it('are written in their order, each an octet string in an octet string', () => {
    const written = dstackExtensions({
      appId: fill(20, 1),
      appInfo: INFO,
      specialUsage: 'kms:rpc',
      attestation: hex('00'),
    });
    expect(written.map(({ oid, critical }) => [oid.split('.').at(-1), critical])).toEqual([
      ['3', false],
      ['9', false],
      ['4', false],
      ['8', false],
    ]);
    // notes/attestation.md section 9.1.
    expect(toHex(sequence(...nestedExtension(written[2] ?? extension(0, hex(''))).parts))).toBe(
      '3017060a2b0601040183e73d0104040904076b6d733a727063',
    );
    const certificate = certificateWith(written);
    expect(readAppId(certificate)).toEqual(fill(20, 1));
    expect(readAppInfo(certificate)).toEqual(INFO);
    expect(readSpecialUsage(certificate)).toBe('kms:rpc');
    expect(readEvidence(certificate)).toEqual({ kind: 'versioned', attestation: hex('00') });
  });

  it('may all be absent', () => {
    const certificate = certificateWith([]);
    expect([
      readAppId(certificate),
      readAppInfo(certificate),
      readSpecialUsage(certificate),
      readEvidence(certificate),
    ]).toEqual([null, null, null, null]);
  });

  it('may be the older pair, which the versioned attestation wins over', () => {
    const legacy = [extension(1, octetString(hex('0102'))), extension(2, octetString(ascii('[]')))];
    expect(readEvidence(certificateWith(legacy))).toEqual({ kind: 'legacy-tdx', quote: hex('0102'), eventLog: '[]' });
    expect(readEvidence(certificateWith([...legacy, extension(8, octetString(hex('aa')))]))).toEqual({
      kind: 'versioned',
      attestation: hex('aa'),
    });
    expect(readEvidence(certificateWith(legacy.slice(1)))).toBeNull();
    refused(() => readEvidence(certificateWith(legacy.slice(0, 1))));
    refused(() =>
      readEvidence(certificateWith([extension(1, octetString(hex('0102'))), extension(2, octetString(hex('ff')))])),
    );
  });

  it('are refused when the inner octet string is missing, trailed, or not text', () => {
    refused(() => readEvidence(certificateWith([extension(8, fill(20, 1))])));
    refused(() => readEvidence(certificateWith([extension(8, Uint8Array.of(...octetString(fill(20, 1)), 0))])));
    refused(() => readSpecialUsage(certificateWith([extension(4, octetString(hex('ff')))])));
    refused(() => readEvidence(certificateWith([extension(8, hex(''))])));
  });
});
