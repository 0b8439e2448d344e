import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { attestedIdentity, machineOf, testApp } from '../support/development-kms.ts';
import { openWindow } from '../support/kms/admin-client.ts';
import { post, serving } from '../support/kms/onboard-client.ts';
import { restart, start, type Started, startSource, stopAll, stops, unattended } from '../support/kms/replicas.ts';
import { startTestKms } from '../support/test-kms.ts';
import { type ClientIdentity, TlsClient } from '../support/tls-client.ts';

afterEach(stopAll);

const OTHER_ROOT = `02${'ab'.repeat(32)}`;

const rootKeysOf = ({ workspace }: Started): string[] =>
  ['root-ca.key', 'root-k256.key', 'tmp-ca.key'].map((name) =>
    readFileSync(join(workspace.keys, name)).toString('hex'),
  );

describe('a KMS that joins another', () => {
  it('gives 100 applications the keys that the other gives them', async () => {
    const apps = Array.from({ length: 100 }, (_, i) => testApp(`app ${i}`));
    const source = await startSource({}, apps);
    const replica = await start({}, apps);
    const joined = await post(replica.port, 'Onboard', {
      source_url: source.url,
      domain: 'localhost',
      expected_k256_pubkey: source.root,
    });
    expect(joined).toEqual({ status: 200, body: { k256_pubkey: source.root } });
    await post(replica.port, 'Finish', {});
    await serving(replica.app);
    const keysFrom = async (port: number, identity: ClientIdentity): Promise<Record<string, unknown>> => {
      const client = new TlsClient(port, identity);
      const { ca_cert: _reissued, ...keys } = (await client.call('GetAppKey', { api_version: 1 })).json();
      client.close();
      return keys;
    };
    for (const app of apps) {
      // The temporary CA is the same too, so one certificate serves both.
      const identity = await attestedIdentity(source.port, machineOf(app));
      const keys = await keysFrom(source.port, identity);
      expect(keys['k256_key']).toMatch(/^[0-9a-f]{64}$/);
      expect(await keysFrom(replica.port, identity)).toEqual(keys);
    }
  }, 120_000);

  it('does so without an operator, and is joined in turn', async () => {
    const first = await startSource();
    const second = await start(unattended(first.root, ['https://localhost:1', first.url]));
    const url = `https://localhost:${await serving(second.app)}`;
    await openWindow(second.workspace);
    const third = await start(unattended(first.root, [url]));
    await serving(third.app);
    expect(rootKeysOf(third)).toEqual(rootKeysOf(first));
    expect(rootKeysOf(second)).toEqual(rootKeysOf(first));
  });

  it.each([
    ['the source demands it', { require_session_binding: true }, {}],
    ['the new KMS demands it', {}, { require_session_binding: true }],
  ])('binds the session without being told to: only %s', async (_case, ofSource, ofReplica) => {
    const source = await startSource(ofSource);
    const replica = await start(ofReplica);
    const request = { source_url: `${source.url}/prpc/`, domain: 'localhost' };
    expect(await post(replica.port, 'Onboard', request)).toMatchObject({ status: 200 });
  });

  it('never makes a root where it has KMSs to join', async () => {
    const replica = await start(unattended(OTHER_ROOT, ['https://localhost:1']));
    expect(await post(replica.port, 'Bootstrap', { domain: 'localhost' })).toMatchObject({
      body: { code: 'INVALID_ARGUMENT', error: expect.stringMatching(/^this KMS makes no root keys/) },
    });
  });

  it('keeps the keys in memory where told to, and gets them again at the next start', async () => {
    const source = await startSource();
    const core = { ...unattended(source.root, [source.url]), persist: false };
    const replica = await start(core);
    const rootAt = async (port: number): Promise<unknown> => {
      const client = new TlsClient(port);
      const meta = (await client.call('GetMeta')).json();
      client.close();
      return meta['k256_pubkey'];
    };
    expect(await rootAt(await serving(replica.app))).toBe(source.root);
    const again = await restart(replica, core);
    expect(again.life).toBe('onboarding');
    expect(await rootAt(await serving(again))).toBe(source.root);
    expect(readdirSync(replica.workspace.keys)).toEqual(['audit']);
  });

  it('leaves no bootstrap-info.json of other keys', async () => {
    const source = await startSource();
    const replica = await start();
    writeFileSync(join(replica.workspace.keys, 'bootstrap-info.json'), '{"of":"other keys"}');
    const request = { source_url: source.url, domain: 'localhost' };
    expect(await post(replica.port, 'Onboard', request)).toMatchObject({ status: 200 });
    expect(readdirSync(replica.workspace.keys)).not.toContain('bootstrap-info.json');
    expect(await post(replica.port, 'Onboard', request)).toMatchObject({
      status: 400,
      body: { code: 'INVALID_ARGUMENT', error: 'KMS has already been onboarded' },
    });
  });
});

/** Sends the first `count` connections to one port, all later ones to another. */
async function switchAfter(count: number, first: number, then: number | null): Promise<string> {
  let seen = 0;
  const server = createServer((socket) => {
    const to = seen++ < count ? first : then;
    socket.on('error', () => undefined);
    if (to === null) return void socket.destroy();
    const upstream = connect(to, '127.0.0.1').on('error', () => socket.destroy());
    socket.on('close', () => upstream.destroy());
    socket.pipe(upstream).pipe(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  stops.push(async () => void server.close());
  return `https://localhost:${(server.address() as { port: number }).port}`;
}

describe('a KMS refuses to join, and keeps nothing,', () => {
  const refusals: [string, () => Promise<{ replica: Started; request: Record<string, unknown> }>, string, RegExp][] = [
    [
      'a source that its own policy does not list',
      async () => {
        const [source, replica] = [await startSource(), await start()];
        writeFileSync(replica.workspace.policyFile, '{}');
        return { replica, request: { source_url: source.url } };
      },
      'MEASUREMENT_NOT_FOUND',
      /^Failed to onboard: Source KMS is not allowed for onboarding: Boot denied: /,
    ],
    [
      'a source whose policy does not list it',
      async () => {
        const [source, replica] = [await startSource(), await start()];
        // The source itself stays allowed to run.
        const policy = JSON.parse(readFileSync(source.workspace.policyFile, 'utf8')) as Record<string, unknown>;
        writeFileSync(source.workspace.policyFile, JSON.stringify({ ...policy, kms: {} }));
        return { replica, request: { source_url: source.url } };
      },
      'UNAUTHORIZED',
      /^Failed to onboard: Request failed with status=503/,
    ],
    [
      'a source without evidence',
      async () => ({
        replica: await start(),
        request: { source_url: (await startSource({ attest_rpc_cert: false })).url },
      }),
      'UNAUTHORIZED',
      /carries no attestation/,
    ],
    [
      'a source that has evidence on the first connection only',
      async () => {
        const [good, bad] = [await startSource(), await startSource({ attest_rpc_cert: false })];
        const url = await switchAfter(1, good.port, bad.port);
        return { replica: await start(), request: { source_url: url, expected_k256_pubkey: good.root } };
      },
      'UNAUTHORIZED',
      /carries no attestation/,
    ],
    [
      'another root than the request expects',
      async () => ({
        replica: await start(),
        request: { source_url: (await startSource()).url, expected_k256_pubkey: OTHER_ROOT },
      }),
      'UNAUTHORIZED',
      /the source has keys of root 0[23][0-9a-f]{64}, not of 02abab/,
    ],
    [
      'another root than core.expected_root',
      async () => ({
        replica: await start({ expected_root: OTHER_ROOT }),
        request: { source_url: (await startSource()).url },
      }),
      'UNAUTHORIZED',
      /not of 02abab/,
    ],
    [
      'two sources with different roots behind one name',
      async () => {
        const [one, other] = [await startSource(), await startSource()];
        return { replica: await start(), request: { source_url: await switchAfter(1, one.port, other.port) } };
      },
      'UNAUTHORIZED',
      /the source has keys of root/,
    ],
    [
      'a source that dies in the middle',
      async () => {
        const source = await startSource();
        const url = await switchAfter(2, source.port, null);
        return { replica: await start(), request: { source_url: url } };
      },
      'NOT_READY',
      /^Failed to onboard: cannot connect to localhost/,
    ],
    [
      'a source that is not attested by hardware it trusts',
      async () => {
        const stranger = await startTestKms({
          evidence: machineOf(testApp('stranger'), { seed: new Uint8Array(32).fill(7) }),
        });
        stops.push(stranger.stop);
        return { replica: await start(), request: { source_url: stranger.url } };
      },
      'UNAUTHORIZED',
      /the attestation of the KMS was refused/,
    ],
    [
      'when it is to rotate a root that is not registered',
      async () => ({ replica: await start(), request: { source_url: (await startSource()).url, rotate: true } }),
      'INVALID_ARGUMENT',
      /^the policy registers no root yet \[FIRST_ROOT_NOT_REGISTERED\]/,
    ],
    [
      'with a token of two lines',
      async () => ({ replica: await start(), request: { source_url: 'https://localhost:1', source_token: 'a\nb' } }),
      'INVALID_ARGUMENT',
      /^source_token must be/,
    ],
    [
      'an address without TLS',
      async () => ({ replica: await start(), request: { source_url: 'http://localhost:1' } }),
      'INVALID_ARGUMENT',
      /^source_url must be an https URL/,
    ],
    [
      'an address with a password',
      async () => ({ replica: await start(), request: { source_url: 'https://user:word@localhost:1' } }),
      'INVALID_ARGUMENT',
      /without user or password$/,
    ],
  ];

  it.each(refusals)('%s', async (_case, prepare, code, text) => {
    const { replica, request } = await prepare();
    const answer = await post(replica.port, 'Onboard', { domain: 'localhost', ...request });
    expect(answer).toMatchObject({ status: 400, body: { code, error: expect.stringMatching(text) } });
    expect(readdirSync(replica.workspace.keys)).toEqual(['.lock']);
    expect(await post(replica.port, 'Finish', {})).toMatchObject({ body: { code: 'NOT_READY' } });
  });
});
