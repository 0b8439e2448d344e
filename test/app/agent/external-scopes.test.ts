import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { Code, createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { request } from 'undici';
import { Worker } from '../../../gen/dstack/guest/v1/worker_pb.ts';
import { ed25519Key } from '../../../src/lib/crypto/ed25519.ts';
import { FIXTURE_DIR, hex } from '../../support/agent-fixture.ts';
import { tokenVector } from '../../support/app/guest-api-vectors.ts';
import { startAgent } from '../../support/running-agent.ts';

const APP_ID = '5bb4ff9a3837357f19dc176407a5709c62eb6c56';
const NOW = 1_700_000_100;
const attestation_file = fileURLToPath(new URL('attestation.bin', FIXTURE_DIR));
const ops = ed25519Key(new Uint8Array(32).fill(7));
const issuers = [{ name: 'ops', public_keys: [hex(ops.publicKey)] }];

interface Claims {
  readonly iss?: string | undefined;
  readonly aud?: string;
  readonly iat?: number;
  readonly exp?: number;
  readonly scope?: string;
}

/** A token of the external issuer `ops`, whose clock is that of the agent. */
function token(claims: Claims, { sign } = ops): string {
  const text = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
  const payload = { iss: 'ops', aud: APP_ID, iat: NOW, exp: NOW + 600, ...claims };
  const signed = `${text({ alg: 'EdDSA', typ: 'JWT' })}.${text(payload)}`;
  return `${signed}.${Buffer.from(sign(Buffer.from(signed))).toString('base64url')}`;
}

type Ask = (path: string, bearer?: string) => Promise<{ status: number; text: string; challenge: unknown }>;

/** An agent of the recorded application, whose external listener has these rules. */
async function start(
  access: object | null,
  host: object | null = null,
  compose: Record<string, unknown> = {},
): Promise<{ readonly url: string; readonly ask: Ask }> {
  const { listeners } = await startAgent(
    { compose, sysConfig: host === null ? {} : { guest_agent_api: host } },
    {
      default: { core: { platform: 'fixture', simulator: { attestation_file } } },
      external: access === null ? {} : { access },
    },
    { clock: () => NOW },
  );
  const address = listeners.external?.address;
  const url = `http://127.0.0.1:${address?.kind === 'tcp' ? address.port : 0}`;
  const ask: Ask = async (path, bearer) => {
    const headers = bearer === undefined ? {} : { authorization: `bearer ${bearer}` };
    const answer = await request(`${url}${path}`, { headers });
    return { status: answer.statusCode, text: await answer.body.text(), challenge: answer.headers['www-authenticate'] };
  };
  return { url, ask };
}

const EVERYTHING = [
  '/prpc/Version',
  '/prpc/Worker.Info',
  '/prpc/v1/Health',
  '/',
  '/status.json',
  '/health',
  '/attestation',
];

describe('scopes of the external listener', () => {
  it('are open unless somebody closes them: an existing gateway sends no token', async () => {
    const { ask } = await start(null);
    for (const path of EVERYTHING) expect((await ask(path)).status, path).toBe(200);
    expect((await ask('/prpc/Version', 'of.another.kind')).status).toBe(200);
  });

  it('close everything, also what does not exist, but for what the configuration opens', async () => {
    const { ask } = await start({ anonymous_scopes: ['guest:version'] });
    for (const path of ['/prpc/Version', '/prpc/v1/Version', '/prpc/v0/Worker.Version', '/health'])
      expect((await ask(path)).status, path).toBe(200);
    const closed = ['/prpc/Info', '/prpc/%49nfo', '/prpc/Worker.Worker.Info', '/prpc/constructor', '/nothing', '//'];
    for (const path of [...closed, ...EVERYTHING.slice(1, 5), '/attestation', '/logs/web', '/metrics'])
      expect(await ask(path), path).toMatchObject({ status: 401, challenge: 'Bearer' });
    expect((await ask('/prpc/Info')).text).toContain('guest:info');
    expect((await ask('/GetKey')).text).toContain("is on the guest agent's socket");
  });

  it('hold for Connect too', async () => {
    const { url } = await start({ anonymous_scopes: ['guest:version'] });
    const client = createClient(Worker, createConnectTransport({ baseUrl: url, httpVersion: '1.1' }));
    expect((await client.version({})).version).toMatch(/^\d/);
    await expect(client.info({})).rejects.toMatchObject({ code: Code.Unauthenticated });
  });

  it('are those of the host where the configuration has none', async () => {
    const host = { anonymous_scopes: ['guest:health'], external_issuers: issuers, of_a_later_release: true };
    const { ask } = await start(null, host);
    expect([(await ask('/prpc/v1/Health')).status, (await ask('/prpc/Version')).status]).toEqual([200, 401]);
    expect((await ask('/prpc/Version', token({ scope: 'guest:version' }))).status).toBe(200);
    const own = await start({ anonymous_scopes: ['guest:version'] }, host);
    expect([(await own.ask('/prpc/v1/Health')).status, (await own.ask('/prpc/Version')).status]).toEqual([401, 200]);
  });

  it('take a null of the host for a key that it leaves out', async () => {
    const { ask } = await start(null, { anonymous_scopes: ['guest:version'], external_issuers: null });
    expect((await ask('/prpc/Version')).status).toBe(200);
  });

  it.each([
    { anonymous_scopes: ['guest:version', 'guest:of-a-later-release'] },
    { anonymous_scopes: ['guest:version'], external_issuers: [{ name: 'ops', public_keys: ['00'.repeat(32)] }] },
  ])('are for tokens of the application alone where the host writes what is not understood', async (host) => {
    const { ask } = await start(null, host);
    expect((await ask('/prpc/Version')).status).toBe(401);
    expect((await ask('/prpc/v1/Health', tokenVector())).status).toBe(200);
  });

  it('must be known in the configuration of the agent', async () => {
    await expect(start({ anonymous_scopes: ['guest:everything'] })).rejects.toThrow(/anonymous_scopes\.0/);
  });

  it('decide which parts of the page are shown', async () => {
    const { ask } = await start({ external_issuers: issuers }, null, { public_logs: true, public_sysinfo: true });
    const page = async (scope: string): Promise<unknown> =>
      JSON.parse((await ask('/status.json', token({ scope }))).text);
    const least = 'guest:dashboard guest:info';
    expect(await page(least)).toMatchObject({ app_id: APP_ID, shows_logs: false, system: null });
    expect(await page(`${least} guest:logs guest:metrics`)).toMatchObject({
      shows_logs: true,
      system: { cpus: expect.any(Number) },
    });
  });
});

describe('tokens', () => {
  it('of the application: the vector of notes/guest-api-v1.md section 15.5', async () => {
    const { ask } = await start({});
    expect(await ask('/prpc/v1/Health', tokenVector())).toMatchObject({ status: 200 });
    expect(await ask('/prpc/v1/Version', tokenVector())).toMatchObject({ status: 401 });
  });

  it.each<[string, string, RegExp]>([
    ['another header', token({}).replace(/^[^.]*/, 'eyJhbGciOiJub25lIn0'), /is not a JWT/],
    ['no claims', token({ iss: undefined }), /iss is missing/],
    ['an unknown issuer', token({ iss: 'dev' }), /unknown issuer/],
    ['another key', token({}, ed25519Key(new Uint8Array(32).fill(8))), /wrong signature/],
    ['another application', token({ aud: '11'.repeat(20) }), /another application/],
    ['the past', token({ exp: NOW - 31 }), /has expired/],
    ['the future', token({ iat: NOW + 31 }), /of the future/],
  ])('that do not count, also where none is needed: %s', async (_what, bearer, reason) => {
    const { ask } = await start({ anonymous_scopes: ['guest:version'], external_issuers: issuers });
    const { status, text } = await ask('/prpc/Version', bearer);
    expect(status).toBe(401);
    expect(text).toMatch(reason);
    expect((await ask('/prpc/Version', token({ iat: NOW + 30, exp: NOW - 30 }))).status).toBe(200);
  });

  it('refuses a key that anybody can sign for', async () => {
    await expect(start({ external_issuers: [{ name: 'ops', public_keys: ['00'.repeat(32)] }] })).rejects.toThrow(
      /no Ed25519 public key/,
    );
  });
});
