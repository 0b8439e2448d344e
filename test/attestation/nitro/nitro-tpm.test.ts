import { generateKeyPairSync } from 'node:crypto';
import { encode } from 'cborg';
import { describe, expect, it } from 'vitest';
import { replayRuntimeEvents } from '../../../src/attestation/event-log/replay.ts';
import type { PlatformEvidence, StackEvidence } from '../../../src/attestation/evidence/attestation.ts';
import { VerifierCache } from '../../../src/attestation/evidence/verifier-cache.ts';
import { verifyAttestation } from '../../../src/attestation/evidence/verify.ts';
import { type Expected, judgeEvidence } from '../../../src/attestation/index.ts';
import { parseAwsMeasurement } from '../../../src/attestation/launch/nitro-tpm-launch.ts';
import { vendorRoots } from '../../../src/attestation/roots/vendor-roots.ts';
import { NO_SOURCES } from '../../../src/attestation/sources.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { bootEvents } from '../../../src/simulator/boot-events.ts';
import { bootedNitroTpmPcrs, developmentAwsImage } from '../../../src/simulator/nitro/nitro-tpm-image.ts';
import { testBundledVerifier } from '../../support/attestation/bundle-tests.ts';
import { document, intermediate, MADE_AT_MS, payload, root, seal } from '../../support/attestation/mini-nitro.ts';
import { certificate } from '../../support/mini-ca.ts';
import { app } from '../../support/simulator/development.ts';
import { oneCheck, OTHER_DEMANDS } from '../../support/verifier/one-check.ts';

const MODULE_ID = 'i-0123456789abcdef0-tpm0000000000000000';
const events = bootEvents({ ...app, keyProvider: { name: 'kms', id: '' } }, 1);
const image = developmentAwsImage(new Uint8Array(32));
const booted = () => bootedNitroTpmPcrs().set(14, replayRuntimeEvents(events, 'sha384'));
const valuesOf = (...indices: number[]): Uint8Array[] =>
  indices.map((index) => booted().get(index) ?? new Uint8Array());

function tpmDocument(pcrs = booted()): Uint8Array {
  const { pcrs: _pcrs, ...fields } = payload({ module_id: MODULE_ID });
  return seal(encode({ ...fields, nitrotpm_pcrs: pcrs }));
}

const tpm = (attestationDoc = tpmDocument()): PlatformEvidence => ({ kind: 'aws-nitro-tpm', attestationDoc });
const enclave = (nsmQuote: Uint8Array): PlatformEvidence => ({ kind: 'nitro-enclave', nsmQuote });

function attestation(platform = tpm(), stack: Partial<StackEvidence> = {}): Uint8Array {
  const usual = { reportData: new Uint8Array(64).fill(0xaa), runtimeEvents: events, config: JSON.stringify(image) };
  return encodeAttestation({
    wire: 'v0',
    platform,
    stack: { kind: 'dstack', reportDataPayload: null, ...usual, ...stack },
  });
}

const judge = (evidence: Uint8Array, expected: Expected = {}, atMs = MADE_AT_MS) =>
  judgeEvidence(evidence, oneCheck({ at: new Date(atMs), roots: [root.der], expected }));

type Row = [name: string, code: string | undefined, evidence: Uint8Array];
const changed = (index: number): Uint8Array =>
  attestation(tpm(tpmDocument(booted().set(index, new Uint8Array(48).fill(1)))));
const without = (index: number): Uint8Array =>
  attestation(tpm(tpmDocument(new Map([...booted()].filter(([i]) => i !== index)))));
const ROWS: readonly Row[] = [
  ['as booted', undefined, attestation()],
  ['with another PCR 8', undefined, changed(8)],
  ['labelled as an enclave', 'NSM_PLATFORM_MISMATCH', attestation(enclave(tpmDocument()))],
  ['with the document of an enclave', 'NSM_PLATFORM_MISMATCH', attestation(tpm(document({ pcrs: booted() })))],
  ['over other report data', 'NSM_USER_DATA_MISMATCH', attestation(tpm(), { reportData: new Uint8Array(64) })],
  ['without its last event', 'TPM_PCR14_MISMATCH', attestation(tpm(), { runtimeEvents: events.slice(0, -1) })],
  ['without an image document', 'IMAGE_NOT_VERIFIABLE', attestation(tpm(), { config: '' })],
  [
    'with that of another image',
    'IMAGE_HASH_MISMATCH',
    attestation(tpm(), { config: JSON.stringify(developmentAwsImage(sha256())) }),
  ],
  ...[4, 7, 12].map((index): Row => [`with another PCR ${index}`, 'IMAGE_HASH_MISMATCH', changed(index)]),
  ...[4, 7, 12, 14].map((index): Row => [`without PCR ${index}`, 'TPM_PCR_MISSING', without(index)]),
];

describe('NitroTPM evidence', () => {
  const expected = { osImageHash: image.os_image_hash, composeHash: hex(app.composeHash) };

  it.each(ROWS)('%s: %s', async (_name, code, evidence) => {
    expect((await judge(evidence, expected)).refusal?.code).toBe(code);
  });

  const shared = {
    collateral: null,
    accept: OTHER_DEMANDS,
    roots: [Buffer.from(root.der).toString('base64')],
    at: MADE_AT_MS / 1000,
    expected: { ...expected, platforms: ['nitro-tpm'] },
  };
  testBundledVerifier(
    ROWS.map(([name, , evidence]) => ({ name, evidence: Buffer.from(evidence).toString('base64'), ...shared })),
  );

  it('has the measurements of both views, and affirms neither firmware nor debug mode', async () => {
    const { claims, checks } = await judge(attestation());
    const boot = valuesOf(4, 7, 12);
    expect(claims).toMatchObject({
      tcbStatus: '',
      appInfo: {
        deviceId: hex(sha256(MODULE_ID)),
        mrSystem: hex(sha256(...boot, sha256('{"name":"kms","id":""}'))),
        mrAggregated: hex(sha256(...valuesOf(4, 7, 12, 14))),
      },
      appInfoBootTime: {
        mrSystem: hex(sha256(...boot, new Uint8Array(32))),
        mrAggregated: hex(sha256(...boot, replayRuntimeEvents(events.slice(0, 5), 'sha384'))),
      },
    });
    expect(checks.filter(({ tier }) => tier !== 'none').map(({ name }) => name)).toEqual([
      'hardware',
      'application-measured',
      'kms-root',
      'platform',
      'vendor-root',
      'time',
    ]);
  });

  it('as a bare document names no image, and is no enclave', async () => {
    const { checks } = await judge(tpmDocument());
    expect(checks.filter(({ tier }) => tier !== 'none')).toMatchObject([
      { name: 'hardware', value: 'aws-nitro-tpm' },
      { name: 'platform' },
      { name: 'vendor-root' },
      { name: 'time' },
    ]);
    const { refusal } = await judge(tpmDocument(), { osImageHash: sha256(...valuesOf(0, 1, 2)) });
    expect(refusal?.code).toBe('IMAGE_NOT_VERIFIABLE');
  });

  it.each([
    ['nitroEnclave', tpm()],
    ['nitroTpm', enclave(document())],
  ])('a root given for %s does not serve the other platform', async (name, platform) => {
    const options = {
      ...NO_SOURCES,
      now: MADE_AT_MS / 1000,
      roots: { ...vendorRoots(), [name]: root.der },
      cache: new VerifierCache(),
    };
    await expect(verifyAttestation(decodeAttestation(attestation(platform)), options)).rejects.toMatchObject({
      code: 'ISSUER_UNKNOWN',
    });
  });
});

it('measurement.aws.cbor has version 1, any further keys, and nothing behind it', () => {
  const digest = new Uint8Array(32).fill(7);
  const file = Buffer.from(`a26776657273696f6e016f626f6f745f7063725f6469676573745820${hex(digest)}`, 'hex');
  const fields = { boot_pcr_digest: digest };
  for (const good of [file, encode({ ...fields, version: 1, more: 0 })])
    expect(parseAwsMeasurement(good)).toEqual(digest);
  for (const bad of [encode(fields), encode({ ...fields, version: 2 }), Buffer.concat([file, Buffer.of(0)])])
    expect(() => parseAwsMeasurement(bad)).toThrow(expect.objectContaining({ code: 'IMAGE_NOT_VERIFIABLE' }));
});

// Seconds from the document's timestamp. AWS issues the leaf about three seconds before it.
it.each([
  { notBefore: -3, clock: -10, code: undefined },
  { notBefore: -3, clock: -300, code: undefined },
  { notBefore: -3, clock: -301, code: 'NSM_DOCUMENT_FROM_FUTURE' },
  { notBefore: 301, clock: 0, code: 'CERTIFICATE_NOT_YET_VALID' },
  { notBefore: -3, clock: 601, code: 'CERTIFICATE_EXPIRED' },
])('a leaf valid from $notBefore to 600, with the clock at $clock: $code', async ({ notBefore, clock, code }) => {
  const made = Math.floor(MADE_AT_MS / 1000);
  const key = generateKeyPairSync('ec', { namedCurve: 'P-384' }).privateKey;
  const leaf = certificate({
    subject: 'fresh',
    key,
    issuer: intermediate,
    notBefore: made + notBefore,
    notAfter: made + 600,
  });
  const { refusal } = await judge(document({ certificate: leaf.der }, { key }), {}, MADE_AT_MS + clock * 1000);
  expect(refusal?.code).toBe(code);
});
