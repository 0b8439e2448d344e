import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect as tlsConnect } from 'node:tls';
import { describe, expect, it } from 'vitest';
import { parseNsmDocument } from '../../../src/attestation/nitro/document.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { taggedReportData } from '../../../src/lib/crypto/report-data.ts';
import { bytes, hex } from '../../support/agent-fixture.ts';
import { verifyCertificate } from '../../support/attestation/certificate-evidence.ts';
import { call, onSocket, type RunningAgent, startAgent, verifier } from '../../support/running-agent.ts';

function externalUrl({ listeners }: RunningAgent, path: string, scheme = 'http'): string {
  const { address } = listeners.external ?? { address: null };
  if (address?.kind !== 'tcp') throw new Error('no external TCP listener');
  return `${scheme}://127.0.0.1:${address.port}${path}`;
}

const base64 = (value: unknown): Buffer => Buffer.from(String(value), 'base64');

describe('GET /GetQuote', () => {
  it('answers base64 and the registers of the very quote', async () => {
    const { status, headers, json } = await onSocket(await startAgent(), '/GetQuote?report_data=0x1234deadbeef');
    expect([status, headers['content-type']]).toEqual([200, 'application/json']);
    const quote = base64(json['quote']);
    expect(Object.keys(json)).toEqual([
      'quote',
      'rtmr0',
      'rtmr1',
      'rtmr2',
      'rtmr3',
      'event_log',
      'report_data',
      'vm_config',
    ]);
    expect(json['report_data']).toBe(`1234deadbeef${'00'.repeat(58)}`);
    expect(quote.subarray(568, 632).toString('hex')).toBe(json['report_data']);
    for (const i of [0, 1, 2, 3])
      expect(json[`rtmr${i}`]).toBe(quote.subarray(376 + 48 * i, 424 + 48 * i).toString('hex'));
  });

  it('is the prpc form with ?encoding=hex', async () => {
    const running = await startAgent();
    const { json } = await onSocket(running, '/GetQuote?report_data=ab&encoding=hex');
    const ofPost = ['quote', 'event_log', 'report_data', 'vm_config', 'rtmr0', 'rtmr1', 'rtmr2', 'rtmr3'];
    expect(Object.keys((await onSocket(running, '/GetQuote', { report_data: 'ab' })).json)).toEqual(ofPost);
    expect(Object.keys(json)).toEqual(ofPost);
    for (const i of [0, 1, 2, 3])
      expect(json[`rtmr${i}`]).toBe(String(json['quote']).slice(2 * (376 + 48 * i), 2 * (424 + 48 * i)));
    expect(String(json['quote']).slice(568 * 2, 569 * 2)).toBe('ab');
  });

  it('is the prpc form without ?encoding=base64 where the configuration says so', async () => {
    const running = await startAgent({}, { internal: { get_quote_encoding: 'hex' } });
    const { json } = await onSocket(running, '/GetQuote?report_data=ab');
    expect(String(json['quote']).slice(568 * 2, 569 * 2)).toBe('ab');
    const { json: documented } = await onSocket(running, '/GetQuote?report_data=ab&encoding=base64');
    expect(base64(documented['quote'])[568]).toBe(0xab);
    for (const name of ['rtmr0', 'rtmr1', 'rtmr2', 'rtmr3']) expect(json[name]).toBe(documented[name]);
  });

  it('has no registers in hex where there is no quote', async () => {
    const running = await startAgent({}, { default: { core: { simulator: { machine: 'sev-snp' } } } });
    const { json } = await onSocket(running, '/GetQuote?encoding=hex');
    expect(Object.keys(json)).toEqual(['quote', 'event_log', 'report_data', 'vm_config', 'attestation']);
  });

  it.each([1, 2])('has an event log of version %i whose digests add up to all four registers', async (version) => {
    const running = await startAgent({ compose: { event_log_version: version } });
    await onSocket(running, '/EmitEvent', { event: 'of the application', payload: 'abcd' });
    const { json } = await onSocket(running, '/GetQuote');
    const registers = [0, 1, 2, 3].map(() => Buffer.alloc(48));
    for (const { imr, digest } of JSON.parse(String(json['event_log'])) as { imr: number; digest: string }[])
      registers[imr] = createHash('sha384')
        .update(registers[imr] ?? '')
        .update(digest, 'hex')
        .digest();
    expect(registers.map((value) => value.toString('hex'))).toEqual([0, 1, 2, 3].map((i) => json[`rtmr${i}`]));
  });

  it.each([
    '?report_data=zz',
    '?report_data=abc',
    `?report_data=${'00'.repeat(65)}`,
    '?report_data=00&report_data=00',
    '?encoding=base32',
    `?report_data=${'0'.repeat(9000)}`,
  ])('refuses %s', async (query) => {
    const { status, json } = await onSocket(await startAgent(), `/GetQuote${query}`);
    expect([status, json['code']]).toEqual([400, 'INVALID_ARGUMENT']);
  });
});

describe('on a Nitro Enclave', () => {
  const nitro = { default: { core: { simulator: { machine: 'nitro-enclave' } } } };

  it('GET /GetAttestation answers the document with what was asked for', async () => {
    const { status, json } = await onSocket(
      await startAgent({}, nitro),
      '/GetAttestation?user_data=0x1234&nonce=56&public_key=78',
    );
    expect([status, Object.keys(json)]).toEqual([200, ['document']]);
    const { userData, nonce, publicKey } = parseNsmDocument(base64(json['document']));
    expect([userData, nonce, publicKey].map((field) => hex(field ?? new Uint8Array()))).toEqual(['1234', '56', '78']);
    const refused = await onSocket(await startAgent({}, nitro), `/GetAttestation?user_data=${'00'.repeat(513)}`);
    expect([refused.status, refused.json['code']]).toEqual([400, 'INVALID_ARGUMENT']);
  });

  it('GET /GetQuote names the platform, the POST form answers the attestation', async () => {
    const running = await startAgent({}, nitro);
    const { status, json } = await onSocket(running, '/GetQuote');
    expect([status, json['code']]).toEqual([400, 'UNSUPPORTED_PLATFORM']);
    expect(json['error']).toMatch(/AWS Nitro Enclave.*use GetAttestation or Attest/);
    const posted = (await onSocket(running, '/GetQuote', { report_data: '01' })).json;
    expect([posted['quote'], posted['event_log']]).toEqual(['', '[]']);
    expect(decodeAttestation(bytes(String(posted['attestation']))).platform.kind).toBe('nitro-enclave');
  });

  it('EmitEvent is refused, and GetKey serves as anywhere', async () => {
    const running = await startAgent({}, nitro);
    expect((await onSocket(running, '/EmitEvent', { event: 'x', payload: '' })).json['code']).toBe(
      'UNSUPPORTED_PLATFORM',
    );
    expect((await onSocket(running, '/GetKey', { path: 'test' })).json['key']).toBe(
      '133e8ca6e532ead3e38f00347408771da296e9c70e8e3e362f485154e64ef4e8',
    );
  });

  it('is refused GET /GetAttestation elsewhere', async () => {
    const { status, json } = await onSocket(await startAgent(), '/GetAttestation');
    expect([status, json['code']]).toEqual([400, 'UNSUPPORTED_PLATFORM']);
    expect(json['error']).toContain('Intel TDX');
  });
});

describe('the external listener', () => {
  it('serves the attestation with a hashed challenge', async () => {
    const running = await startAgent();
    const { status, headers, json } = await call(null, externalUrl(running, '/attestation?challenge=0xc0ffee'));
    expect([status, json['platform'], json['challenge'], json['hash_algorithm'], json['fresh']]).toEqual([
      200,
      'dstack-tdx',
      'c0ffee',
      'sha512',
      true,
    ]);
    expect(headers['x-app-version']).toMatch(/^v\d+\.\d+\.\d+ \(/);
    expect(json['report_data']).toBe(hex(taggedReportData('dstack-challenge', bytes('c0ffee'))));
    const attestation = decodeAttestation(bytes(String(json['attestation'])));
    expect(hex((await verifier.verify(attestation)).reportData)).toBe(json['report_data']);
    expect(json['compose_hash']).toBe(
      createHash('sha256').update(readFileSync(running.directory.config().core.composeFile)).digest('hex'),
    );
    expect(json['app_id']).toBe(String(json['compose_hash']).slice(0, 40));
    expect(base64(json['quote']).subarray(568, 632).toString('hex')).toBe(json['report_data']);
  });

  it('limits fresh evidence, and serves recent evidence all the same', async () => {
    let now = 0;
    const running = await startAgent({}, {}, { now: () => now });
    const fresh = async (): Promise<[number, unknown]> => {
      const { status, json } = await call(null, externalUrl(running, '/attestation?challenge=00'));
      return [status, json['code']];
    };
    for (let i = 0; i < 20; i++) expect((await fresh())[0]).toBe(200);
    expect(await fresh()).toEqual([429, 'RESOURCE_EXHAUSTED']);
    expect((await call(null, externalUrl(running, '/attestation?challenge=00'))).headers['retry-after']).toBe('1');
    now += 30_000;
    const recent = await call(null, externalUrl(running, '/attestation'));
    expect([recent.status, recent.json['fresh']]).toEqual([200, false]);
    now += 30_000;
    expect((await call(null, externalUrl(running, '/attestation'))).json['age_seconds']).toBe(30);
    expect((await fresh())[0]).toBe(200);
  });

  it('hides what the application keeps private', async () => {
    const running = await startAgent({ compose: { public_tcbinfo: false } });
    const { json } = await call(null, externalUrl(running, '/attestation'));
    expect([json['event_log'], json['vm_config'], json['attestation']]).toEqual(['', '', '']);
    const info = (await call(null, externalUrl(running, '/prpc/Worker.Info'))).json;
    expect([info['tcb_info'], info['vm_config']]).toEqual(['', '']);
    expect((await onSocket(running, '/Info')).json['tcb_info']).not.toBe('');
  });

  it('speaks HTTPS with a certificate that proves the instance, where configured', async () => {
    const running = await startAgent({}, { external: { tls: 'ra-tls', tls_alt_names: ['localhost'] } });
    expect((await call(null, externalUrl(running, '/prpc/Version', 'https'))).json['version']).toMatch(/^\d/);
    const port = Number(new URL(externalUrl(running, '/')).port);
    const certificate = await new Promise<Buffer>((resolve, reject) => {
      const socket = tlsConnect({ port, host: '127.0.0.1', rejectUnauthorized: false }, () => {
        resolve(socket.getPeerCertificate().raw);
        socket.destroy();
      });
      socket.on('error', reject);
    });
    expect((await verifyCertificate(Uint8Array.from(certificate), verifier)).variant).toBe('dstack-tdx');
  });
});
