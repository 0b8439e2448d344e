import { readFileSync, rmSync, statSync } from 'node:fs';
import { Code } from '@connectrpc/connect';
import { createLocalJWKSet, decodeJwt, jwtVerify, UnsecuredJWT } from 'jose';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { tokenReportData } from '../../../src/lib/crypto/jwt-svid.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { type FleetMember, IdentityFleet } from '../../support/identity-fleet.ts';
import { call, startAgent } from '../../support/running-agent.ts';
import { first, WITH_HEADER, workloadApiOn } from '../../support/workload-api-client.ts';

const fleet = new IdentityFleet();
let client: FleetMember;
let server: FleetMember;

beforeAll(async () => {
  await fleet.start(3600);
  client = await fleet.add('client', { requireSessionBinding: true });
  server = await fleet.add('server');
});
afterAll(() => fleet.stop());

const getToken = async (socket: string, audience: string) =>
  (await call(socket, 'http://localhost/GetToken', { audience })).json;

async function ownFleet(core: Record<string, object>, rules = {}) {
  const own = new IdentityFleet();
  onTestFinished(() => own.stop());
  await own.start(3600, core);
  return { own, member: await own.add('member', rules) };
}

describe('GetToken', () => {
  it('gives one token for each audience, the same as the Workload API', async () => {
    const answer = await getToken(client.dstackSock, 'vault');
    const { sub, aud, exp } = decodeJwt(String(answer['token']));
    expect([sub, aud]).toEqual([client.spiffeId, ['vault']]);
    expect(answer).toMatchObject({ spiffe_id: sub, expires_at: exp });
    expect(await getToken(client.tokensSock, 'vault')).toEqual(answer);
    const { svids } = await workloadApiOn(client.tokensSock).fetchJWTSVID({ audience: ['vault'] }, WITH_HEADER);
    expect(svids).toMatchObject([{ spiffeId: sub, svid: answer['token'] }]);
    expect(decodeJwt(String((await getToken(client.dstackSock, 'db'))['token'])).aud).toEqual(['db']);
  });

  it('needs an audience, an issuer and a KMS, and says which is missing', async () => {
    expect(await getToken(client.dstackSock, '')).toMatchObject({ error: expect.stringContaining('is required') });
    const { member } = await ownFleet({ identity: { issuer: undefined } });
    expect(await getToken(member.dstackSock, 'a')).toMatchObject({
      code: 'NOT_FOUND',
      error: expect.stringContaining('core.identity.issuer'),
    });
    const api = workloadApiOn(member.dstackSock);
    await expect(api.fetchJWTSVID({ audience: ['a'] }, WITH_HEADER)).rejects.toMatchObject({
      code: Code.Unimplemented,
    });
    const { bundles } = await first(api.fetchJWTBundles({}, WITH_HEADER));
    expect(Object.values(bundles).map((jwks) => Buffer.from(jwks).toString())).toEqual(['{"keys":[]}']);
    const { directory } = await startAgent({}, {}, { engineSocket: '/nonexistent/docker.sock' });
    expect(await getToken(directory.dstackSock, 'a')).toMatchObject({ code: 'UNSUPPORTED_PLATFORM' });
  });

  it("passes on the policy's reason", async () => {
    const { member } = await ownFleet({}, { tokenAudiences: ['vault'] });
    expect(await getToken(member.dstackSock, 'bank')).toMatchObject({
      code: 'MEASUREMENT_NOT_FOUND',
      error: expect.stringContaining('audience bank is not in'),
    });
  });
});

describe('a restricted socket', () => {
  it('gets tokens only through their group, which gets nothing else', async () => {
    for (const socket of [client.identitySock, client.evidenceSock, client.keysSock]) {
      expect(await getToken(socket, 'a')).toMatchObject({
        error: expect.stringContaining('not allowed on this socket'),
      });
      await expect(workloadApiOn(socket).fetchJWTSVID({ audience: ['a'] }, WITH_HEADER)).rejects.toThrow('not allowed');
    }
    await expect(first(workloadApiOn(client.tokensSock).fetchX509SVID({}, WITH_HEADER))).rejects.toThrow('not allowed');
    expect((await call(client.tokensSock, 'http://localhost/GetKey', { path: 'a' })).status).toBe(400);
  });

  it('makes no evidence that the KMS would give a token for, even if it has keys', async () => {
    const forToken = { report_data: hex(tokenReportData(Uint8Array.of(1), ['vault'])) };
    for (const method of ['GetQuote', 'Attest', 'v0/Attest', 'v1/Attest']) {
      const ask = (socket: string, body: object) => call(socket, `http://localhost/${method}`, body);
      expect((await ask(client.keysSock, forToken)).json['error'], method).toContain('can get a token');
      expect((await ask(client.keysSock, { report_data: 'ab'.repeat(64) })).status, method).toBe(200);
      expect((await ask(client.dstackSock, forToken)).status, method).toBe(200);
    }
  });
});

describe('the Workload API', () => {
  it("gives another application the keys for a token, and validates it by the KMS's clock", async () => {
    const token = String((await getToken(client.dstackSock, 'server'))['token']);
    const api = workloadApiOn(server.identitySock);
    const { bundles } = await first(api.fetchJWTBundles({}, WITH_HEADER));
    const { keys } = JSON.parse(Buffer.from(bundles['spiffe://fleet.test'] ?? []).toString());
    expect(keys).toMatchObject([{ use: 'jwt-svid' }]);
    const { payload } = await jwtVerify(token, createLocalJWKSet({ keys: [{ ...keys[0], use: 'sig' }] }));
    expect(await api.validateJWTSVID({ audience: 'server', svid: token }, WITH_HEADER)).toMatchObject({
      spiffeId: client.spiffeId,
      claims: payload,
    });
    // The clock of this guest says that the token is valid.
    fleet.skew = 400;
    onTestFinished(() => void (fleet.skew = 0));
    const late = workloadApiOn((await fleet.add('late')).identitySock);
    await expect(late.validateJWTSVID({ audience: 'server', svid: token }, WITH_HEADER)).rejects.toThrow('has expired');
  });

  it('refuses every other token, and quotes none', async () => {
    const token = String((await getToken(client.dstackSock, 'server'))['token']);
    const [header, , signature] = token.split('.');
    const forged = Buffer.from(JSON.stringify({ ...decodeJwt(token), sub: server.spiffeId })).toString('base64url');
    const { member: stranger } = await ownFleet({});
    for (const [svid, audience, reason] of [
      [token, 'other', 'the token is for another audience'],
      [token, '', 'an audience is required: name the service that got the token'],
      [`${header}.${forged}.${signature}`, 'server', 'the token has a wrong signature'],
      [new UnsecuredJWT(decodeJwt(token)).encode(), 'server', 'the token is not signed with ES256'],
      [
        (await getToken(stranger.dstackSock, 'server'))['token'],
        'server',
        'the token is signed by no key of this trust domain',
      ],
      ['', 'server', 'the token is no JWT-SVID'],
      ['a'.repeat(9000), 'server', 'the token has more than 8192 characters'],
    ] as [string, string, string][])
      await expect(
        workloadApiOn(server.tokensSock).validateJWTSVID({ audience, svid }, WITH_HEADER),
      ).rejects.toMatchObject({
        code: Code.InvalidArgument,
        rawMessage: reason,
      });
  });

  it('needs the security header, and gives no token for another SPIFFE ID', async () => {
    const api = workloadApiOn(client.tokensSock);
    await expect(api.fetchJWTSVID({ audience: ['a'] })).rejects.toThrow('needs the header');
    await expect(api.validateJWTSVID({ audience: 'a' })).rejects.toThrow('needs the header');
    await expect(first(api.fetchJWTBundles({}))).rejects.toThrow('needs the header');
    const named = (spiffeId: string) => api.fetchJWTSVID({ audience: ['a', 'b'], spiffeId }, WITH_HEADER);
    await expect(named(server.spiffeId)).rejects.toMatchObject({ code: Code.PermissionDenied });
    expect(decodeJwt((await named(client.spiffeId)).svids[0]?.svid ?? '').aud).toEqual(['a', 'b']);
  });
});

it('a token file is there when the agent is ready, comes back, and is renewed until the application is revoked', async () => {
  const { own, member } = await ownFleet({ identity: { token_lifetime: 10 } });
  const read = () => readFileSync(member.tokenFile, 'utf8');
  const firstToken = read();
  expect(firstToken).toMatch(/^[\w.-]+$/);
  expect(decodeJwt(firstToken)).toMatchObject({ sub: member.spiffeId, aud: ['sts.amazonaws.com'] });
  expect(statSync(member.tokenFile).mode & 0o777).toBe(0o600);
  rmSync(member.tokenFile);
  await expect.poll(read, { timeout: 10_000 }).toMatch(/^ey/);
  await expect.poll(read, { timeout: 15_000 }).not.toBe(firstToken);
  expect(await getToken(member.dstackSock, 'a')).toHaveProperty('token');
  own.revoke(member.app);
  await expect
    .poll(() => getToken(member.dstackSock, 'a'), { timeout: 15_000, interval: 300 })
    .toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
});
