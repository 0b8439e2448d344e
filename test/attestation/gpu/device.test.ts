import { sign } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  type DeviceEvidence,
  MAX_BUNDLE_LENGTH,
  parseDeviceChain,
  parseGpuBundle,
} from '../../../src/attestation/gpu/evidence.ts';
import { FIELD } from '../../../src/attestation/gpu/report-fields.ts';
import { MAX_REPORT_LENGTH, parseReport } from '../../../src/attestation/gpu/report.ts';
import { verifyGpus } from '../../../src/attestation/gpu/verify.ts';
import { buildCertificate } from '../../../src/lib/x509/build.ts';
import { SIGNATURE_OID } from '../../../src/lib/x509/oids.ts';
import { type ExtensionToWrite, KEY_USAGE, keyUsage } from '../../../src/lib/x509/standard-extensions.ts';
import { developmentFwid, developmentGpuChain } from '../../../src/simulator/gpu/gpu-pki.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { sampleGpu } from '../../support/attestation/sample-gpu.ts';
import { contextConstructed, contextPrimitive, integer, octetString, oid, sequence } from '../../support/der.ts';
import { SEED } from '../../support/development-kms.ts';

const { evidence, at: now, nonce, roots } = sampleGpu;
const {
  key,
  issued: [leaf],
} = developmentGpuChain(SEED, 0);
if (leaf === undefined) throw new Error('no certificate');
const verify = (changes: Partial<DeviceEvidence>) =>
  verifyGpus([{ ...evidence, ...changes }], { now, nonce, roots, answer: () => null }).devices;

describe('the certificate of a device', () => {
  const { serial, issuerRaw: issuer, subjectRaw: subject, notBefore, notAfter } = leaf.certificate;
  const signer = {
    algorithmOid: SIGNATURE_OID.ecdsaWithSha384,
    sign: (tbs: Uint8Array) => leaf.issuerKey.sign(tbs, 'der'),
  };
  const verifyWith = (...extensions: ExtensionToWrite[]) => {
    const own = buildCertificate({ serial, issuer, subject, notBefore, notAfter, spki: key.spki, extensions, signer });
    return verify({ certificates: evidence.certificates.with(0, own) });
  };
  const signing = keyUsage(KEY_USAGE.digitalSignature);
  const digest = (value = developmentFwid(SEED), algorithm = '2.16.840.1.101.3.4.2.2') =>
    sequence(oid(algorithm), octetString(value));
  const composite = (...rest: Uint8Array[]) => ({
    oid: '2.23.133.5.4.1',
    critical: false,
    value: sequence(integer(1), key.spki, ...rest),
  });
  const tcbInfo = (...flags: number[]) => ({
    oid: '2.23.133.5.4.1.1',
    critical: false,
    value: sequence(
      contextConstructed(6, digest()),
      ...flags.map((bits) => contextPrimitive(7, Uint8Array.of(0, bits))),
    ),
  });

  it('names its firmware in either extension', () => {
    for (const firmware of [composite(digest()), tcbInfo(0x80)])
      expect(verifyWith(signing, firmware)).toEqual(verify({}));
  });

  it.each([
    ['notSecure', 0x40],
    ['recovery', 0x20],
    ['debug', 0x10],
  ])('is refused with the flag %s', (_, flag) => {
    expect(() => verifyWith(signing, tcbInfo(flag))).toThrow(refusedWith('GPU_FIRMWARE_NOT_SECURE', 'insecure state'));
  });

  it.each([
    ['no flags', tcbInfo(), 'one set of flags'],
    ['a second set of flags', tcbInfo(0x80, 0x10), 'one set of flags'],
    ['a second digest', composite(digest(), digest()), 'unexpected element'],
    ['a short digest', composite(digest(new Uint8Array(32))), 'no SHA-384 digest'],
    ['a SHA3-384 digest', composite(digest(undefined, '2.16.840.1.101.3.4.2.9')), 'no SHA-384 digest'],
  ])('is refused with %s', (_, firmware, text) => {
    expect(() => verifyWith(signing, firmware)).toThrow(refusedWith('GPU_FWID_MALFORMED', text));
  });

  it.each([
    ['no key usage', []],
    ['another key usage', [keyUsage(KEY_USAGE.crlSign)]],
  ])('may not sign reports with %s', (_, usage) => {
    expect(() => verifyWith(...usage, tcbInfo(0x80))).toThrow(refusedWith('GPU_CHAIN_KEY_USAGE', 'not meant for'));
  });

  it('must be followed by its issuers in their order', () => {
    const certificates = [0, 2, 1, 3, 4].flatMap((i) => evidence.certificates.slice(i, i + 1));
    expect(() => verify({ certificates })).toThrow(refusedWith('GPU_CHAIN_NOT_EXACT', 'in their order'));
  });
});

describe('a signed report', () => {
  const { signed, opaque } = parseReport(evidence.report);
  const [BLOCK_COUNT, FIRST_INDEX] = [41, 45];

  it.each([
    ['repeated index 0', signed.with(FIRST_INDEX, 0)],
    ['repeated index 2', signed.with(FIRST_INDEX, 2)],
    ['repeated index 65', signed.with(FIRST_INDEX, 65)],
    ['64 blocks, not the 63', signed.with(BLOCK_COUNT, 63)],
    ['field 6 twice', signed.with(-opaque.length, FIELD.vbiosVersion)],
    [`at most ${MAX_REPORT_LENGTH}`, Buffer.concat([signed], MAX_REPORT_LENGTH)],
  ])('is refused as "%s"', (text, changed) => {
    const report = Buffer.concat([
      changed,
      sign('sha384', changed, { key: key.privateKey, dsaEncoding: 'ieee-p1363' }),
    ]);
    expect(() => verify({ report })).toThrow(refusedWith('GPU_REPORT_MALFORMED', text));
  });
});

describe('a bundle', () => {
  const [entry] = JSON.parse(sampleGpu.bundle) as object[];

  it.each<[string, unknown, string]>([
    ['no list', entry, 'not a list of 1 to 64'],
    ['no device', [], 'not a list of 1 to 64'],
    ['65 devices', Array(65).fill(entry), 'not a list of 1 to 64'],
    ['a report that is not base64', [{ ...entry, evidence: '?' }], 'is not base64'],
    ['a chain above 64 KiB', [{ ...entry, certificate: 'A'.repeat(90_000) }], 'of at most 65536 bytes'],
    ['too many bytes', [{ ...entry, more: ' '.repeat(MAX_BUNDLE_LENGTH) }], `at most ${MAX_BUNDLE_LENGTH}`],
  ])('is refused with %s', (_, json, text) => {
    expect(() => parseGpuBundle(Buffer.from(JSON.stringify(json)))).toThrow(
      refusedWith('GPU_EVIDENCE_MALFORMED', text),
    );
  });
});

it('a chain outside a bundle is bounded too', () => {
  expect(() => parseDeviceChain(' '.repeat(65_537))).toThrow(refusedWith('GPU_EVIDENCE_MALFORMED', '65537 characters'));
});
