import { describe, expect, it } from 'vitest';
import { MAX_INPUT_BYTES, readEvidence } from '../../../src/attestation/forms/read-evidence.ts';
import { aggregatedMeasurement } from '../../../src/attestation/wire/aggregated-measurement.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { bootstrapReportData } from '../../../src/lib/crypto/report-data.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueRaClient, issueRootCa } from '../../../src/lib/x509/profiles.ts';
import { TDX_SAMPLE } from '../../support/attestation/sample-quotes.ts';
import { hex, vector } from '../../support/vectors.ts';

const attestation = vector('evidence/tdx.bin');
const { quote } = TDX_SAMPLE;
const validity = { notBefore: 1_700_000_000, notAfter: 1_800_000_000 };
const [ROOT_KEY, OTHER_KEY] = [1, 2].map((fill) => new P256Key(new Uint8Array(32).fill(fill))) as [P256Key, P256Key];
const [ROOT_PEM, OTHER_PEM] = [ROOT_KEY, OTHER_KEY].map((key) => certificatePem(issueRootCa(key, validity))) as [
  string,
  string,
];
const read = (text: string): ReturnType<typeof readEvidence> => readEvidence(Buffer.from(text));
const unreadable = (why: string): unknown =>
  expect.objectContaining({ code: 'INPUT_UNREADABLE', message: expect.stringContaining(why) });

describe('evidence is told apart by content', () => {
  const base64 = Buffer.from(quote).toString('base64');
  it.each<[string, string | Uint8Array]>([
    ['bytes', quote],
    ['hex', hex(quote)],
    ['hex in capitals, with 0x and a line end', `0x${hex(quote).toUpperCase()}\r\n`],
    ['base64', base64],
    ['base64 in lines', base64.replace(/.{64}/g, '$&\n')],
    ['base64url without padding', Buffer.from(quote).toString('base64url')],
    ['a JSON string', JSON.stringify(base64)],
    ['an answer in hex', JSON.stringify({ quote: hex(quote), event_log: '' })],
    ['an answer in base64', JSON.stringify({ quote: base64 }, null, 2)],
  ])('a quote as %s', (_, form) => {
    const found = readEvidence(typeof form === 'string' ? Buffer.from(form) : form);
    expect({ kind: found.kind, bytes: hex(found.bytes), log: found.log }).toEqual({
      kind: 'quote',
      bytes: hex(quote),
      log: null,
    });
  });

  it('a quote keeps the log beside it', () => {
    const answer = { quote: hex(quote), event_log: '[]', vm_config: '{}' };
    expect(read(JSON.stringify(answer)).log).toEqual({ eventLog: '[]', vmConfig: '{}' });
    const { event_log: eventLog, vm_config: vmConfig } = answer;
    expect(read(JSON.stringify({ quote: base64, eventLog, vmConfig })).log).toEqual({ eventLog, vmConfig });
  });

  it('an attestation says more than the quote beside it', () => {
    expect(read(JSON.stringify({ quote: base64, attestation: hex(attestation) })).kind).toBe('attestation');
    expect(read(JSON.stringify({ quote: base64, attestation: '' })).kind).toBe('quote');
  });

  it('the response of Bootstrap is refused if its measurement is not that of its evidence', () => {
    const measurement = hex(aggregatedMeasurement(attestation));
    expect(measurement).toHaveLength(64);
    const made = { ca_pubkey: hex(ROOT_KEY.spki), k256_pubkey: '02', attestation: hex(attestation), measurement };
    expect(read(JSON.stringify(made)).kind).toBe('attestation');
    const changed = { ...made, measurement: '11'.repeat(32) };
    for (const response of [changed, { bootstrap_info: changed }, { ...made, attestation: hex(quote) }])
      expect(() => read(JSON.stringify(response))).toThrow(unreadable('measurement of the answer is not that of'));
  });

  it('no root key beside evidence goes unchecked, whatever is added or left out', () => {
    const keys = { ca_pubkey: hex(ROOT_KEY.spki), k256_pubkey: '02' };
    const made = { ...keys, publicKey: '02', attestation: hex(attestation) };
    const bindingOf = (response: object): unknown => read(JSON.stringify(response)).binding;
    const binding = bindingOf(made);
    expect(binding).toEqual({ to: 'KMS root keys', reportData: bootstrapReportData(ROOT_KEY.spki, Uint8Array.of(2)) });
    expect(bindingOf({ ...keys, quote: base64 })).toEqual(binding);
    for (const name of Object.keys(keys))
      for (const absent of [undefined, null, '', []])
        expect(() => bindingOf({ ...made, [name]: absent })).toThrow(unreadable(`${name} of the answer is missing`));
    for (const name of ['K256_pubkey', '\u212a256_pubkey', 'CAPubkey'])
      expect(() => bindingOf({ ...made, [name]: '03' })).toThrow(unreadable('is not checked'));
    const other = hex(OTHER_KEY.spki);
    for (const changed of [
      { ...made, publicKey: '03' },
      { ...made, caPubkey: other },
      { ...made, ca_cert: OTHER_PEM },
      { ...made, caCert: OTHER_PEM },
      { ca_cert: ROOT_PEM, bootstrap_info: { ...made, ca_pubkey: other } },
      { ca_cert: `${ROOT_PEM}${OTHER_PEM}`, bootstrap_info: made },
      { ca_cert: OTHER_PEM, bootstrap_info: made, attestation: hex(attestation) },
    ])
      expect(bindingOf(changed)).toEqual({ to: 'KMS root keys', reportData: new Uint8Array() });
  });

  it('the answer of Bootstrap is bound to the keys in it, also inside that of GetMeta', () => {
    const made = { ca_pubkey: hex(ROOT_KEY.spki), k256_pubkey: '02', attestation: hex(attestation) };
    const { binding } = read(JSON.stringify(made));
    expect(binding).toMatchObject({ to: 'KMS root keys' });
    const meta = { ca_cert: ROOT_PEM, k256_pubkey: '02', bootstrap_info: made };
    expect(read(JSON.stringify(meta)).binding).toEqual(binding);
    expect(read(JSON.stringify({ ...made, k256_pubkey: '03' })).binding).not.toEqual(binding);
    for (const other of [{ ca_cert: OTHER_PEM }, { k256_pubkey: '03' }])
      expect(read(JSON.stringify({ ...meta, ...other })).binding).not.toEqual(binding);
  });

  it('evidence in a certificate counts for the first one of its chain only', async () => {
    const attested = certificatePem(
      issueRaClient({ spki: ROOT_KEY.spki, attestation, validity }, loadCertificateAuthority(ROOT_PEM, ROOT_KEY)),
    );
    expect(read(attested + OTHER_PEM).binding).toMatchObject({ to: 'certificate key' });
    expect(() => read(OTHER_PEM + attested)).toThrow(unreadable('no evidence in it'));
    const answer = { certificate_chain: [OTHER_PEM, attested] };
    expect(() => read(JSON.stringify(answer))).toThrow(unreadable('no evidence in it'));
  });
});

describe('what is no evidence is named', () => {
  it.each([
    ['nothing', '', 'nothing in it'],
    ['a text', 'hello', 'neither a quote'],
    ['half an answer', '{"quote": "04', 'begins like JSON'],
    ['a list', '[1]', 'no answer'],
    ['a refusal', '{"error": "try again later", "code": "RESOURCE_EXHAUSTED"}', 'a refusal: try again later'],
    ['an answer about the machine', '{"mr_aggregated": "00", "tee_variant": "dstack-tdx"}', 'has no evidence'],
    ['an answer with other fields', '{"key": "00"}', 'no evidence in this JSON'],
    ['a field that is no text of bytes', '{"quote": "no quote"}', 'neither hex nor base64'],
    ['a field with other bytes', '{"quote": "ffff"}', 'the field quote'],
    ['a certificate that is no text', '{"app_cert": 1}', 'app_cert of the answer is not a string'],
    ['a chain that is no list', '{"certificate_chain": {}}', 'certificate_chain of the answer is not an array'],
    ['a chain of numbers', '{"certificate_chain": [1]}', 'is not an array of strings'],
    ['a log that is no list', JSON.stringify({ quote: hex(quote), event_log: {} }), 'neither an array nor JSON text'],
    ['a list in place of an object', '{"bootstrap_info": []}', 'bootstrap_info of the answer is not an object'],
    [
      'the answer of a gateway',
      JSON.stringify({ nodes: [{ quote: hex(quote) }] }),
      'not that of one machine. Evidence is at .nodes[0]:',
    ],
    ['a saved error', 'HTTP/1.1 502 Bad Gateway\r\nServer: proxy\r\n\r\nno upstream', 'status 502: no upstream'],
    ['a key', '-----BEGIN PUBLIC KEY-----\nMAA=\n-----END PUBLIC KEY-----', 'PEM of the kind PUBLIC KEY'],
    ['an answer in a code fence', '```json\n{"quote": "04"}\n```', 'its JSON begins in line 2'],
    ['eight million signs of padding', `${'='.repeat(8_000_000)}A`, 'neither a quote'],
    ['a broken certificate', '-----BEGIN CERTIFICATE-----\nMAAA\n-----END CERTIFICATE-----', 'cannot be read'],
  ])('%s', (_, text, why) => {
    expect(() => read(text)).toThrow(unreadable(why));
  });

  it('more than 8 MiB, before anything else is done with them', () => {
    expect(() => readEvidence(new Uint8Array(8 * 1024 * 1024 + 1))).toThrow(unreadable('at most'));
  });

  it('more than any answer has', () => {
    expect(() => readEvidence(new Uint8Array(MAX_INPUT_BYTES + 1))).toThrow(
      unreadable(`bytes, at most ${MAX_INPUT_BYTES}`),
    );
  });

  it('JSON as deep as it is long', () => {
    expect(() => read('['.repeat(100_000))).toThrow(unreadable('JSON'));
    expect(() => read(`${'['.repeat(100_000)}${']'.repeat(100_000)}`)).toThrow(unreadable('JSON'));
  });
});
