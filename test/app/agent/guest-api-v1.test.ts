import { createHash, X509Certificate } from 'node:crypto';
import { createConnection } from 'node:net';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { describe, expect, it } from 'vitest';
import { DstackGuest } from '../../../gen/dstack/guest/v1/guest_pb.ts';
import { Worker } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { ed25519Key } from '../../../src/lib/crypto/ed25519.ts';
import { recoverSecp256k1, secp256k1PublicKey } from '../../../src/lib/crypto/secp256k1.ts';
import { messageDigest, SIGNED_MESSAGE_PREFIX } from '../../../src/lib/crypto/sign-message.ts';
import type { AppKeys } from '../../../src/client/app-keys.ts';
import { AppKeyDeriver } from '../../../src/kms/keys/derive-app-keys.ts';
import { bytes, fixtureKeys, hex } from '../../support/agent-fixture.ts';
import { keys as kmsRoots } from '../../support/kms/root-keys.ts';
import { OfficialGuestClient } from '../../support/official-guest-client.ts';
import { type Answer, call, onSocket, type RunningAgent, startAgent } from '../../support/running-agent.ts';
import {
  chainVector,
  keyVectors,
  loneHex,
  signatureVectors,
  tokenVector,
} from '../../support/app/guest-api-vectors.ts';

const ROOT_KEY = '1a2b3c4d5e6f7a8b9c0d1e2f3a4b5c6d7e8f9a0b1c2d3e4f5a6b7c8d9e0f1a2b';

/** An agent whose application has other keys than those of the fixture. */
function agentWith(changed: Partial<AppKeys>): Promise<RunningAgent> {
  const keys = { ...fixtureKeys(), ...changed };
  return startAgent({}, {}, { provision: async () => ({ keys, osImageHash: null }) });
}

const external = ({ listeners }: RunningAgent, path: string, body: unknown = null): Promise<Answer> => {
  const address = listeners.external?.address;
  return call(null, `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}${path}`, body);
};

describe('the vectors of notes/guest-api-v1.md section 15, over the socket', () => {
  it('15.1 and 15.2: keys and first signatures', async () => {
    const client = new OfficialGuestClient((await agentWith({ k256Key: bytes(ROOT_KEY) })).directory.dstackSock);
    const vectors = keyVectors('15.1');
    const signatures = signatureVectors();
    expect([vectors.length, signatures.size]).toEqual([8, 8]);
    for (const { domain, algorithm, key, publicKey } of vectors) {
      const answer = await client.getKey(domain, algorithm);
      expect([hex(answer.key), hex(answer.publicKey)]).toEqual([key, publicKey]);
      expect(answer.signatureChain.map(hex)).toEqual([
        signatures.get(`${domain}, ${algorithm}`),
        hex(fixtureKeys().k256Signature),
      ]);
    }
  });

  it('15.2: the digest of a claim, and the older generation', async () => {
    const running = await agentWith({ k256Key: bytes(ROOT_KEY) });
    const [digest = '', older] = loneHex('15.2');
    const { signatureChain } = await new OfficialGuestClient(running.directory.dstackSock).getKey(
      'storage-encryption',
      'secp256k1',
    );
    expect(hex(recoverSecp256k1(signatureChain[0] ?? Buffer.alloc(0), bytes(digest)))).toBe(
      hex(secp256k1PublicKey(bytes(ROOT_KEY))),
    );
    for (const path of ['/GetKey', '/v0/GetKey']) {
      const { json } = await onSocket(running, path, { path: 'test', purpose: 'signing', algorithm: 'secp256k1' });
      expect((json['signature_chain'] as string[])[0]).toBe(older);
    }
  });

  it('15.3: keys of the simulator', async () => {
    const client = new OfficialGuestClient((await startAgent()).directory.dstackSock);
    const vectors = keyVectors('15.3');
    expect(vectors).toHaveLength(7);
    for (const { domain, algorithm, key, publicKey } of vectors) {
      const answer = await client.getKey(domain, algorithm);
      expect([hex(answer.key), hex(answer.publicKey)]).toEqual([key, publicKey]);
    }
    expect(loneHex('15.3')).toEqual([hex((await client.getKey('wallet', 'secp256k1')).signatureChain[0] ?? bytes(''))]);
  });

  it('15.4: the whole chain, from the root key of a KMS', async () => {
    const vector = chainVector();
    const appId = bytes('11'.repeat(20));
    const { key, signature } = new AppKeyDeriver(kmsRoots).k256(appId, 0);
    const running = await agentWith({ k256Key: key.scalar, k256Signature: signature });
    const answer = await new OfficialGuestClient(running.directory.dstackSock).getKey('wallet', 'secp256k1');
    expect(hex(key.scalar)).toBe(vector.get('app root key'));
    expect([answer.key, answer.publicKey, ...answer.signatureChain].map(hex)).toEqual(
      ['key', 'public_key', 'signature_chain[0]', 'signature_chain[1]'].map((name) => vector.get(name)),
    );
    const issued = messageDigest(SIGNED_MESSAGE_PREFIX.issuedKey, appId, key.publicKey);
    expect(hex(recoverSecp256k1(answer.signatureChain[1] ?? Buffer.alloc(0), issued))).toBe(
      vector.get('KMS root public key'),
    );
  });

  it('15.5: a token signed with a key from the socket', async () => {
    const client = new OfficialGuestClient((await startAgent()).directory.dstackSock);
    const { key } = await client.getKey('dstack:guest-api:issuer:v1', 'ed25519');
    const [header = '', claims = '', signature] = tokenVector().split('.');
    expect(Buffer.from(ed25519Key(key).sign(Buffer.from(`${header}.${claims}`))).toString('base64url')).toBe(signature);
  });
});

describe('the other calls of the official client', () => {
  it('IssueCert gives a fresh key and its chain', async () => {
    const client = new OfficialGuestClient((await startAgent()).directory.dstackSock);
    const { key, certificateChain } = await client.issueCert({ subject: 'app.example', alt_names: ['app.example'] });
    const [leaf = '', ca = ''] = certificateChain;
    expect(new X509Certificate(leaf).verify(new X509Certificate(ca).publicKey)).toBe(true);
    expect((await client.issueCert()).key).not.toBe(key);
  });

  it('Attest gives the MessagePack form over the report data', async () => {
    const running = await startAgent();
    const { attestation, boottimeGpuEvidence } = await new OfficialGuestClient(running.directory.dstackSock).attest(
      bytes('c0ffee'),
    );
    const decoded = decodeAttestation(attestation);
    expect([decoded.wire, decoded.platform.kind, hex(decoded.stack.reportData)]).toEqual([
      'v1',
      'tdx',
      'c0ffee'.padEnd(128, '0'),
    ]);
    expect(boottimeGpuEvidence).toEqual([]);
    const older = String((await onSocket(running, '/v0/Attest', { report_data: 'c0ffee' })).json['attestation']);
    expect(older.slice(0, 2)).toBe('00');
  });
});

describe('what is mounted where', () => {
  const notFound = { status: 404, json: { error: expect.stringMatching(/^Service not found: /), code: 'NOT_FOUND' } };

  it('on the socket: /v1, /v0, and the older generation without a version', async () => {
    const running = await startAgent();
    const version = (await onSocket(running, '/v1/Version')).json;
    expect(version).toMatchObject({ version: expect.stringMatching(/^\d/) });
    for (const path of ['/v0/Version', '/Version']) expect((await onSocket(running, path)).json).toEqual(version);
    for (const path of ['/v1/GetQuote', '/v1/Sign', '/v1/GetTlsKey', '/v0/IssueCert', '/v0/AttestGpu'])
      expect(await onSocket(running, path, {})).toMatchObject(notFound);
    expect(await onSocket(running, '/IssueCert', {})).toMatchObject({ ...notFound, status: 400 });
  });

  it('outside: Worker of both generations, and no key', async () => {
    const running = await startAgent();
    const build = (await external(running, '/prpc/v1/Version')).json;
    for (const path of ['/prpc/v0/Version', '/prpc/v0/Worker.Version', '/prpc/Worker.Version', '/prpc/Version'])
      expect((await external(running, path)).json).toEqual(build);
    for (const path of ['/prpc/v1/GetKey', '/prpc/v0/GetKey', '/prpc/v0/Health'])
      expect(await external(running, path, {})).toMatchObject(notFound);
    expect((await external(running, '/prpc/v1/Version')).headers['x-app-version']).toMatch(/^v/);
    expect((await external(running, '/prpc/v1/Health')).json).toEqual({ healthy: true, unhealthy: [], error: '' });
  });

  it('/v0 lacks what 0.6.0 removed, and older clients find it without a version', async () => {
    const running = await startAgent();
    for (const method of ['GpuInfo', 'GetAttestation']) {
      expect(await onSocket(running, `/v0/${method}`, {})).toMatchObject(notFound);
      expect((await onSocket(running, `/${method}`, {})).json['code']).not.toBe('NOT_FOUND');
    }
  });

  it.each(['nitro-enclave', 'sev-snp'])('on %s, /v0 points from GetQuote to Attest', async (machine) => {
    const running = await startAgent({}, { default: { core: { simulator: { machine } } } });
    const refusal = { status: 400, json: { error: expect.stringContaining('Intel TDX only') } };
    expect(await onSocket(running, '/v0/GetQuote', {})).toMatchObject(refusal);
    expect(await external(running, '/prpc/v0/GetAttestationForAppKey', { algorithm: 'ed25519' })).toMatchObject(
      refusal,
    );
    const { json } = await onSocket(running, '/GetQuote', {});
    expect(json).toMatchObject({ quote: '', event_log: '[]', attestation: expect.stringMatching(/^[0-9a-f]{100}/) });
  });

  it('EmitEvent is refused where it was removed, and serves older clients', async () => {
    const running = await startAgent();
    const event = { event: 'mine', payload: '01' };
    expect(await onSocket(running, '/v0/EmitEvent', event)).toMatchObject({
      status: 400,
      json: { error: expect.stringContaining('EmitEvent was removed in dstack 0.6.0') },
    });
    expect((await onSocket(running, '/EmitEvent', event)).status).toBe(200);
  });
});

describe('Info', () => {
  const hidden = { app_compose: '', vm_config: '', key_provider_info: '' };

  it('is identity without evidence, with the compose file behind its hash', async () => {
    const { json } = await onSocket(await startAgent(), '/v1/Info');
    expect(Object.keys(json).join()).toBe(
      'app_id,app_name,compose_hash,app_compose,instance_id,device_id,os_image_hash,mr_aggregated,vm_config,key_provider_info,cloud_vendor,cloud_product',
    );
    expect(json['compose_hash']).toBe(createHash('sha256').update(String(json['app_compose'])).digest('hex'));
    expect(json['app_name']).toBe('test-app');
  });

  it.each([true, false])('outside follows public_tcbinfo = %j', async (shown) => {
    const running = await startAgent({ compose: { public_tcbinfo: shown } });
    const inside = (await onSocket(running, '/v1/Info')).json;
    expect(inside['app_compose']).toContain('test-app');
    expect((await external(running, '/prpc/v1/Info')).json).toEqual(shown ? inside : { ...inside, ...hidden });
  });
});

describe('what is refused (notes/guest-api-v1.md section 14)', () => {
  const use = 'use `secp256k1` or `ed25519`';
  const REFUSALS: readonly (readonly [method: string, message: object, status: number, error: string])[] = [
    ['GetKey', { domain: 'a' }, 400, `algorithm is required, ${use}`],
    ['GetKey', { algorithm: 'k256' }, 400, `unsupported algorithm \`k256\`, ${use}`],
    ['GetKey', { algorithm: 'SECP256K1' }, 400, `unsupported algorithm \`SECP256K1\`, ${use}`],
    ['GetKey', { algorithm: 'ed25519', root_epoch: 1 }, 400, 'root_epoch 1 is not available'],
    ['GetKey', { algorithm: 'ed25519', app_epoch: 7 }, 400, 'app_epoch 7 is not available'],
    ['Attest', { report_data: '00'.repeat(65) }, 400, 'too long'],
    ['Attest', { report_data: '0' }, 400, 'Odd number of digits'],
    ['Attest', { report_data: 7 }, 400, 'invalid type'],
    ['AttestGpu', { nonce: '00'.repeat(31) }, 400, 'nonce must be 32 bytes'],
    ['AttestGpu', { nonce: '00'.repeat(32) }, 501, 'GPU'],
    ['IssueCert', { not_before: 20, not_after: 20 }, 400, 'not_before must be earlier than not_after'],
  ];

  it('with a status and a text that says why', async () => {
    const running = await startAgent();
    for (const [method, message, status, error] of REFUSALS) {
      const answer = await onSocket(running, `/v1/${method}`, message);
      expect([method, message, answer.status, answer.json['error']]).toEqual([
        method,
        message,
        status,
        expect.stringContaining(error),
      ]);
    }
  });

  it('but not epoch 0, the one this instance started with', async () => {
    const client = new OfficialGuestClient((await startAgent()).directory.dstackSock);
    const key = await client.getKey('a', 'ed25519');
    expect(await client.getKey('a', 'ed25519', { root_epoch: 0, app_epoch: 0 })).toEqual(key);
    expect([key.rootEpoch, key.appEpoch]).toEqual([0, 0]);
  });
});

describe('generated clients', () => {
  it('call both services over Connect and gRPC', async () => {
    const { directory, listeners } = await startAgent();
    const nodeOptions = { createConnection: () => createConnection(directory.dstackSock) };
    const inside = { baseUrl: 'http://localhost', nodeOptions };
    const address = listeners.external?.address;
    const outside = { baseUrl: `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}` };
    const { domain = '', algorithm = '', key } = keyVectors('15.3').find((vector) => vector.domain !== '') ?? {};
    for (const transport of [createConnectTransport({ ...inside, httpVersion: '1.1' }), createGrpcTransport(inside)])
      expect(hex((await createClient(DstackGuest, transport).getKey({ domain, algorithm })).key)).toBe(key);
    for (const transport of [createConnectTransport({ ...outside, httpVersion: '1.1' }), createGrpcTransport(outside)])
      expect(await createClient(Worker, transport).health({})).toMatchObject({ healthy: true, error: '' });
  });
});
