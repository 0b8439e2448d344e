import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { parseCertificate } from '../../../../src/lib/x509/certificate.ts';
import { parsePemChain } from '../../../../src/lib/x509/pem.ts';
import { capture, capturePath, captureText } from '../../../support/conformance.ts';
import { identityOf, RECORDED_AT, recordedCore, recordedKeyDirectory } from '../../../support/recorded-kms.ts';
import { TlsClient } from '../../../support/tls-client.ts';
import { Replica } from '../../../support/kms/replica.ts';

interface RecordedCall {
  readonly case: string;
  readonly method: string;
  readonly request: Record<string, unknown>;
  readonly client_certificate: boolean;
  readonly status: number;
  readonly answer: Record<string, unknown>;
}

const recorded = JSON.parse(captureText('kms/recorded.json')) as RecordedCall[];
const directory = recordedKeyDirectory(capturePath('kms/dir'));
let kms: Replica;
let attested: TlsClient;
let anonymous: TlsClient;

beforeAll(async () => {
  kms = await Replica.start({ core: recordedCore(directory), overrides: { clock: () => RECORDED_AT }, endsWith: [] });
  attested = new TlsClient(kms.port, identityOf(captureText('kms/client.pem')));
  anonymous = new TlsClient(kms.port);
});

afterAll(async () => {
  attested.close();
  anonymous.close();
  await kms.remove();
});

/** Compares an answer with the recorded one: it may have additional keys, but the recorded keys in the same order. */
const PREDICTABLE = { timestamp: null, signature_v1: null };

const deviceId = (ppid: Buffer) => createHash('sha256').update(ppid).digest('hex');

/** The recorded KMS wrote a constant where we name the caller's device, whose PPID is zero (notes/attestation.md T13). */
const withDevice = (fields: Fields): Fields => ({
  ...fields,
  extensions: fields.extensions.map(([oid, critical, value]) => [
    oid,
    critical,
    oid === '1.3.6.1.4.1.62397.1.9' ? value.replace(deviceId(Buffer.alloc(0)), deviceId(Buffer.alloc(16))) : value,
  ]),
});

describe('a KMS on the key directory of an existing one', () => {
  // The recorded KMS ran with a development policy, and gave its root keys to this application.
  it.each(recorded.filter(({ method, status }) => status === 200 && method !== 'SignCert' && method !== 'GetKmsKey'))(
    'gives the same answer: $case',
    async (call) => {
      const answer = await (call.client_certificate ? attested : anonymous).call(call.method, call.request);
      expect(answer.status).toBe(200);
      const got = answer.json();
      expect(Object.keys(got).slice(0, Object.keys(call.answer).length)).toEqual(Object.keys(call.answer));
      const masked = 'timestamp' in call.answer ? PREDICTABLE : {};
      expect({ ...got, ...masked }).toMatchObject({ ...call.answer, ...masked });
    },
  );

  it.each(recorded.filter(({ status }) => status === 400))('refuses with the same text first: $case', async (call) => {
    const answer = await (call.client_certificate ? attested : anonymous).call(call.method, call.request);
    expect(answer.status).toBe(400);
    const got = answer.json();
    expect(Object.keys(got)).toEqual(['error', 'code', ...(got['code'] === 'NOT_FOUND' ? ['hint'] : [])]);
    // The JSON parser's own error text may differ.
    const expected = String(call.answer['error']).replace(/(Failed to parse vm config: ).*/, '$1');
    expect(String(got['error']).startsWith(expected)).toBe(true);
  });

  it.each(recorded.filter(({ method, status }) => status === 200 && method === 'SignCert'))(
    'signs the same chain: $case',
    async (call) => {
      const answer = await (call.client_certificate ? attested : anonymous).call(call.method, call.request);
      expect(answer.status).toBe(200);
      const chain = answer.json()['certificate_chain'] as string[];
      const expected = call.answer['certificate_chain'] as string[];
      expect(chain.map(fieldsOf)).toEqual(
        expected.map(fieldsOf).map(withDevice).map(withConstraints).map(withAuthorityKey),
      );
      expect(chain.at(-1)).toBe(expected.at(-1));
    },
  );

  it('gives its root keys to nobody under a development policy, however genuine', async () => {
    const answer = await attested.call('GetKmsKey', {});
    expect(answer.status).toBe(403);
    expect(answer.json()).toEqual({
      error: 'Boot denied: a development policy hands root keys to nobody',
      code: 'MEASUREMENT_NOT_FOUND',
    });
  });

  it('leaves keys and lasting certificates of the directory as they were', async () => {
    // The running KMS may be writing its renewed certificate.
    await vi.waitFor(() => {
      for (const name of readdirSync(directory).filter((file) => !['.lock', 'admin.sock', 'audit'].includes(file))) {
        const now = readFileSync(join(directory, name), 'latin1');
        if (name === 'rpc.crt') expect(now).not.toBe(captureText(`kms/dir/${name}`));
        else expect(Buffer.from(now, 'latin1').equals(capture(`kms/dir/${name}`))).toBe(true);
      }
    }, 10_000);
  });
});

/**
 * Adds the only difference to the recorded App CA, the second certificate: it excludes the names of the KMS, here
 * `kms.test.local`.
 */
function withConstraints(fields: Fields, at: number): Fields {
  // The recording is older than the epochs of notes/epochs.md section 7.
  const epochs = ['1.3.6.1.4.1.62397.1.10', false, '040400000000'] as const;
  if (at === 0) return { ...fields, extensions: [...fields.extensions, epochs] };
  if (at !== 1) return fields;
  const extensions = [...fields.extensions];
  extensions.splice(extensions.findIndex(([oid]) => oid === '2.5.29.19') + 1, 0, [
    '2.5.29.30',
    true,
    `3014a1123010820e${Buffer.from('kms.test.local').toString('hex')}`,
  ]);
  return { ...fields, extensions };
}

/** Upstream dstack writes no authority key identifier. Ours is the recorded issuer's subject key identifier. */
function withAuthorityKey(fields: Fields, at: number, chain: readonly Fields[]): Fields {
  const [, , issuerKey] = chain[at + 1]?.extensions.find(([oid]) => oid === '2.5.29.14') ?? [];
  if (issuerKey === undefined) return fields;
  return { ...fields, extensions: [['2.5.29.35', false, `30168014${issuerKey.slice(4)}`], ...fields.extensions] };
}

interface Fields extends Readonly<Record<string, unknown>> {
  readonly extensions: readonly (readonly [oid: string, critical: boolean, value: string])[];
}

/** All fields of a certificate except signature and times; a requested validity is kept. */
function fieldsOf(pem: string): Fields {
  const [der = new Uint8Array()] = parsePemChain(pem, 1);
  const { serial, issuerRaw, subjectRaw, spki, extensions, signatureAlgorithmOid, notBefore, notAfter } =
    parseCertificate(der);
  const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
  return {
    serial: hex(serial),
    issuer: hex(issuerRaw),
    subject: hex(subjectRaw),
    spki: hex(spki),
    extensions: [...extensions].map(([oid, { critical, value }]) => [oid, critical, hex(value)] as const),
    signatureAlgorithmOid,
    notBefore,
    // Without a requested end, the certificate is valid for ten years from its issue.
    notAfter: notAfter > 1_795_440_000 + 3649 * 86_400 ? 'default' : notAfter,
  };
}
