import { generateKeyPairSync } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { formatEventLog } from '../../../src/attestation/event-log/tdx-event-json.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { appInfo } from '../../../src/attestation/evidence/measurements.ts';
import { parseNsmDocument } from '../../../src/attestation/nitro/document.ts';
import { decodeSentEvidence, evidenceInCertificate } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import { decodeAttestation, encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { DSTACK_OID } from '../../../src/lib/x509/oids.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { VerificationError } from '../../../src/lib/errors/verification-error.ts';
import { evidenceCollateral, evidenceIndex, evidenceRoots } from '../../support/attestation/evidence-index.ts';
import { attestationIn, sentIn, verifyCertificate } from '../../support/attestation/certificate-evidence.ts';
import { octetString } from '../../support/der.ts';
import { certificate as issued } from '../../support/mini-ca.ts';
import { hex, unhex, vector, vectorJson, vectorText } from '../../support/vectors.ts';

const verifierAt = (now: number) =>
  createAttestationVerifier({ roots: evidenceRoots, collateral: evidenceCollateral(), clock: () => now });
const verifier = verifierAt(evidenceIndex.made_at);
const clients = vectorJson<{ evidence?: string; client_pem?: string }[]>('kms/boot-info.json').filter(
  ({ evidence, client_pem: pem }) => pem !== undefined && /^(tdx|nitro)/.test(evidence ?? ''),
);
const code = (expected: string) => expect.objectContaining({ name: 'VerificationError', code: expected });

/** NSM documents are valid for an hour, and these certificates were made after index.json. */
function madeAt(attestation: ReturnType<typeof attestationIn>): number {
  return attestation.platform.kind === 'nitro-enclave'
    ? parseNsmDocument(attestation.platform.nsmQuote).timestampMs / 1000
    : evidenceIndex.made_at;
}

function der(pem: string): Uint8Array {
  const [first] = parsePemChain(pem, 4);
  if (first === undefined) throw new Error('no certificate');
  return first;
}

const key = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const spki = Uint8Array.from(key.publicKey.export({ type: 'spki', format: 'der' }));

/** A certificate for `key` with the given dstack extensions, their contents wrapped as in real ones. */
function certificate(extensions: Readonly<Record<string, Uint8Array>>): Uint8Array {
  const written = Object.entries(extensions).map(([oid, content]) => ({ oid, value: octetString(content) }));
  return issued({ subject: 'test', key: key.privateKey, extensions: written }).der;
}

describe('certificates of attested clients as an existing KMS recorded them', () => {
  it.each(clients)('$evidence is bound to its key and verifies', async ({ client_pem: pem }) => {
    const bytes = der(pem ?? '');
    const verified = await verifyCertificate(bytes, verifierAt(madeAt(attestationIn(bytes))));
    expect(hex(appInfo(verified, { view: 'runtime' }).appId)).toBe('a0'.repeat(20));
    expect(hex(verified.reportData)).toBe(hex(sentIn(bytes).reportData));
  });

  it('has cases to check', () => {
    expect(clients.length).toBe(6);
  });

  it('the RPC certificate of a KMS has evidence as well', () => {
    expect(attestationIn(der(vectorText('kms/dir/rpc.crt'))).platform.kind).toBe('tdx');
  });
});

describe('binding', () => {
  const attestation = vector('evidence/tdx.stripped.bin');

  it('genuine evidence in a certificate over another key is refused, before it is verified', () => {
    expect(() => attestationIn(certificate({ [DSTACK_OID.attestation]: attestation }))).toThrow(
      code('REPORT_DATA_MISMATCH'),
    );
  });

  it('evidence whose outer report data were rewritten to fit is refused', async () => {
    const stolen = decodeAttestation(attestation);
    const fitted = encodeAttestation({
      ...stolen,
      stack: { ...stolen.stack, reportData: certificateReportData(spki) },
    });
    await expect(verifyCertificate(certificate({ [DSTACK_OID.attestation]: fitted }), verifier)).rejects.toEqual(
      code('REPORT_DATA_MISMATCH'),
    );
  });

  it('a certificate without evidence is null', () => {
    expect(evidenceInCertificate(certificate({ [DSTACK_OID.appId]: unhex('aa'.repeat(20)) }), 'peer')).toBeNull();
  });

  it('malformed evidence is refused', () => {
    expect(() => attestationIn(certificate({ [DSTACK_OID.attestation]: unhex('00') }))).toThrow(
      code('ATTESTATION_MALFORMED'),
    );
    expect(() => attestationIn(unhex('3000'))).toThrow(expect.objectContaining({ name: 'VerificationError' }));
  });
});

describe('the older pair of quote and event log', () => {
  const modern = decodeAttestation(vector('evidence/tdx.stripped.bin'));
  if (modern.platform.kind !== 'tdx') throw new Error('not TDX');
  const { quote, eventLog } = modern.platform;
  const log = Buffer.from(formatEventLog(eventLog));

  it('stands for an attestation of its run-time events and its own report data', async () => {
    const sent = {
      ...sentIn(certificate({ [DSTACK_OID.legacyTdxQuote]: quote, [DSTACK_OID.legacyEventLog]: log })),
      reportData: modern.stack.reportData,
    };
    expect(decodeSentEvidence(sent)).toEqual({
      wire: 'v0',
      platform: modern.platform,
      stack: { ...modern.stack, config: '' },
    });
    await expect(verifier.verify(sent)).resolves.toMatchObject({ tcbStatus: 'UpToDate' });
  });

  it('the attestation wins when both are there', () => {
    const both = certificate({
      [DSTACK_OID.legacyTdxQuote]: quote,
      [DSTACK_OID.legacyEventLog]: log,
      [DSTACK_OID.attestation]: vector('evidence/nitro.bin'),
    });
    expect(sentIn(both).evidence).toEqual({ kind: 'versioned', attestation: vector('evidence/nitro.bin') });
  });

  it('a quote without its log, and a log that is none, are refused', () => {
    expect(() => attestationIn(certificate({ [DSTACK_OID.legacyTdxQuote]: quote }))).toThrow(
      code('EXTENSION_MALFORMED'),
    );
    expect(() =>
      attestationIn(certificate({ [DSTACK_OID.legacyTdxQuote]: quote, [DSTACK_OID.legacyEventLog]: unhex('7b') })),
    ).toThrow(code('EVENT_LOG_MALFORMED'));
  });
});

it('survives any change of a byte in a certificate with evidence', async () => {
  const bytes = der(clients[0]?.client_pem ?? '');
  await fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.nat(255), (at, value) => {
      try {
        const evidence = evidenceInCertificate(
          Uint8Array.from(bytes, (byte, i) => (i === at ? value : byte)),
          'peer',
        );
        if (evidence !== null) decodeSentEvidence(evidence);
      } catch (error) {
        expect(error).toBeInstanceOf(VerificationError);
      }
    }),
    { numRuns: 500 },
  );
});
