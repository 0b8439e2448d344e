import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { createConnection } from 'node:net';
import { createClient } from '@connectrpc/connect';
import { createConnectTransport, createGrpcTransport } from '@connectrpc/connect-node';
import { describe, expect, it } from 'vitest';
import { GuestAgent } from '../../../gen/dstack/guestagent/v1/guest_agent_pb.ts';
import { choosePlatform } from '../../../src/app/agent/choose-platform.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { parseAppCompose } from '../../../src/guest-agent/app-compose.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { bytes, hex } from '../../support/agent-fixture.ts';
import { verifyCertificate } from '../../support/attestation/certificate-evidence.ts';
import { agentDirectory, call, clock, onSocket, startAgent, verifier } from '../../support/running-agent.ts';
import { readAppId } from '../../support/x509/app-extensions.ts';

describe('GetKey', () => {
  it('answers over Connect and gRPC as over prpc', async () => {
    const { directory } = await startAgent();
    const nodeOptions = { createConnection: () => createConnection(directory.dstackSock) };
    const connect = createClient(
      GuestAgent,
      createConnectTransport({ baseUrl: 'http://localhost', httpVersion: '1.1', nodeOptions }),
    );
    const grpc = createClient(GuestAgent, createGrpcTransport({ baseUrl: 'http://localhost', nodeOptions }));
    for (const client of [connect, grpc]) {
      const { key, signatureChain } = await client.getKey({ path: 'test', purpose: 'signing' });
      expect(hex(key)).toBe('133e8ca6e532ead3e38f00347408771da296e9c70e8e3e362f485154e64ef4e8');
      expect(signatureChain.map(({ length }) => length)).toEqual([65, 65]);
    }
  });
});

describe('certificates', () => {
  it('carry names, usages and evidence of the instance, under the application CA', async () => {
    const running = await startAgent();
    const wanted = {
      subject: 'example.com',
      alt_names: ['example.com', '10.0.0.1'],
      usage_ra_tls: true,
      usage_server_auth: true,
      with_app_info: true,
    };
    const { json } = await onSocket(running, '/GetTlsKey', wanted);
    const [leafPem = '', caPem = '', ...rest] = json['certificate_chain'] as string[];
    const [leaf, ca] = [new X509Certificate(leafPem), new X509Certificate(caPem)];
    expect(rest).toEqual([]);
    expect(leaf.verify(ca.publicKey)).toBe(true);
    expect(leaf.checkPrivateKey(createPrivateKey(String(json['key'])))).toBe(true);
    expect([leaf.subject, leaf.subjectAltName, leaf.keyUsage]).toEqual([
      'CN=example.com',
      'DNS:example.com, IP Address:10.0.0.1',
      ['1.3.6.1.5.5.7.3.1'],
    ]);
    expect((await verifyCertificate(Uint8Array.from(leaf.raw), verifier)).variant).toBe('dstack-tdx');
    const { json: info } = await onSocket(running, '/Info');
    expect(hex(readAppId(parseCertificate(Uint8Array.from(leaf.raw))) ?? bytes(''))).toBe(info['app_id']);
  });

  it('never share a key between two calls of GetTlsKey, always between two of DeriveKey', async () => {
    const running = await startAgent();
    const tls = async (): Promise<unknown> => (await onSocket(running, '/GetTlsKey', {})).json['key'];
    expect(await tls()).not.toBe(await tls());
    const derive = async (body: object): Promise<string> =>
      String((await call(running.directory.tappdSock, 'http://localhost/prpc/Tappd.DeriveKey?json', body)).json['key']);
    const key = await derive({ path: 'test' });
    expect(await derive({ path: 'test' })).toBe(key);
    expect(await derive({ path: 'test', random_seed: true })).not.toBe(key);
    // notes/guest-agent.md section 17
    expect(key.replace(/-----[A-Z ]+-----|\n/g, '')).toBe(
      'MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgEz6MpuUy6tPjjwA0dAh3HaKW6ccOjj42L0hRVOZO9Oih' +
        'RANCAATq4OAo6VD5JMiYF1MjLZvxceBHBrF2c9VWSegUWDWFkwhFbsmNZgBvB2z3xllwth3h5fYZSAw6kRpwAjQ2DShX',
    );
  });

  it.each([
    [{ not_before: 20, not_after: 20 }],
    [{ not_after: 253_402_300_800 }],
    [{ subject: 'x'.repeat(1025) }],
    [{ alt_names: ['x'.repeat(256)] }],
    [{ alt_names: Array.from({ length: 257 }, () => 'x') }],
    [{ alt_names: ['é'] }],
  ])('are refused for %j', async (body) => {
    expect((await onSocket(await startAgent(), '/GetTlsKey', body)).json['code']).toBe('INVALID_ARGUMENT');
  });
});

describe('EmitEvent and Info', () => {
  it('Info follows an event, and otherwise costs no quote', async () => {
    const directory = agentDirectory();
    const { core } = directory.config();
    const real = await choosePlatform({
      core,
      compose: parseAppCompose(readFileSync(core.composeFile)),
      vmConfig: JSON.stringify({ os_image_hash: '44'.repeat(32) }),
      mrConfig: '',
      clock,
      environment: {},
    });
    let quotes = 0;
    const evidence = {
      ...real.evidence,
      attest: (reportData: Uint8Array) => {
        quotes += 1;
        return real.evidence.attest(reportData);
      },
    };
    const running = await startAgent({}, {}, { platform: { ...real, evidence } });
    const rtmr3 = async (): Promise<unknown> =>
      (JSON.parse(String((await onSocket(running, '/Info')).json['tcb_info'])) as Record<string, unknown>)['rtmr3'];
    const before = await rtmr3();
    const used = quotes;
    for (let i = 0; i < 20; i++) await rtmr3();
    expect(quotes).toBe(used);
    const { status, json } = await onSocket(running, '/EmitEvent', { event: 'mine', payload: '0102' });
    expect([status, json]).toEqual([200, null]);
    expect(await rtmr3()).not.toBe(before);
    expect(quotes).toBe(used + 1);
  });

  it('shows a demonstration certificate from the first call on', async () => {
    const { json } = await onSocket(await startAgent(), '/Info');
    expect(new X509Certificate(String(json['app_cert'])).subject).toBe('CN=demo-cert');
    expect(json['app_name']).toBe('test-app');
    expect(JSON.parse(String(json['tcb_info']))).toMatchObject({ development: true });
  });
});

describe('starting and stopping', () => {
  it('creates the socket with the configured mode, and removes it', async () => {
    const { directory, app } = await startAgent();
    expect(statSync(directory.dstackSock).mode & 0o777).toBe(0o600);
    expect(statSync(directory.tappdSock).mode & 0o777).toBe(0o777);
    await app.stop(1000);
    expect(existsSync(directory.dstackSock)).toBe(false);
  });

  it.each<[string, Record<string, unknown>, string]>([
    ['a missing compose file', { default: { core: { compose_file: '/nonexistent' } } }, 'CONFIG_UNREADABLE'],
    ['HTTPS on a vsock address', { external: { address: 'vsock:16', port: 8090, tls: 'ra-tls' } }, 'CONFIG_INVALID'],
    [
      'a vsock address without a port',
      { 'internal-v0': { address: 'vsock:16', insecure_allow_network: true } },
      'CONFIG_INVALID',
    ],
    ['HTTPS on a unix socket', { external: { address: 'unix:/tmp/never.sock', tls: 'ra-tls' } }, 'CONFIG_INVALID'],
    ['no keys and no KMS', { default: { core: { keys_file: '/nonexistent' } } }, 'CONFIG_UNREADABLE'],
  ])('fails on %s and leaves nothing open', async (_what, change, code) => {
    const directory = agentDirectory();
    await expect(createGuestAgentApp(directory.config(change)).start()).rejects.toEqual(
      expect.objectContaining({ name: 'ConfigError', code }),
    );
    expect(existsSync(directory.dstackSock)).toBe(false);
  });

  it('never logs a secret', async () => {
    const lines: string[] = [];
    const write = (fields: object, message: string): void => void lines.push(JSON.stringify([fields, message]));
    const running = await startAgent({}, {}, { log: { info: write, warn: write, error: write } });
    const key = String((await onSocket(running, '/GetKey', { path: 'secret-path' })).json['key']);
    await onSocket(running, '/Sign', { algorithm: 'nope', data: 'c0ffee' });
    const log = lines.join('\n');
    expect(log).toContain('dstack.guestagent.v1.GuestAgent/GetKey');
    expect(log).toContain('INVALID_ARGUMENT');
    for (const secret of [key, 'secret-path', 'c0ffee', 'd6e88992cdeeee35']) expect(log).not.toContain(secret);
  });
});
