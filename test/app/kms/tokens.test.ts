import { createECDH, createHash, hkdfSync, randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { calculateJwkThumbprint, createLocalJWKSet, decodeJwt, decodeProtectedHeader, jwtVerify } from 'jose';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { attestedCsr } from '../../../src/client/kms-cert-signer.ts';
import { tokenReportData } from '../../../src/lib/crypto/jwt-svid.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { svidReportData } from '../../../src/lib/crypto/svid-report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { attestedIdentity, IMAGE, machineOf, testApp } from '../../support/development-kms.ts';
import { IdentityFleet, ISSUER } from '../../support/identity-fleet.ts';
import { linesOf } from '../../support/kms/audit-files.ts';
import { startSource, stopAll } from '../../support/kms/replicas.ts';
import { fileGovernance, newestRoot } from '../../support/kms/rotation.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { type ClientIdentity, TlsClient } from '../../support/tls-client.ts';

const app = testApp('tokens');
const key = randomP256Key(randomBytes);
const bytes = (text: unknown): Buffer => Buffer.from(String(text), 'hex');
const refusal = (code: string, text: string) => ({ code, error: expect.stringContaining(text) });

afterEach(stopAll);

function clientOf(port: number) {
  const kms = async (method: string, body: object = {}, identity: ClientIdentity = null) => {
    const client = new TlsClient(port, identity);
    onTestFinished(() => client.close());
    return (await client.call(method, body)).json();
  };
  const request = async (
    audiences = ['vault'],
    attested: typeof tokenReportData = tokenReportData,
    machine: EvidenceSource = machineOf(app),
  ) => {
    const challenge = bytes((await kms('GetIdentityBundle'))['challenge']);
    const attestation = hex(encodeAttestation(await machine.attest(attested(challenge, audiences))));
    return { audiences, challenge: hex(challenge), attestation };
  };
  const issue = async (audiences?: string[]) => kms('IssueJwtSvid', await request(audiences));
  return { kms, request, issue, token: async () => String((await issue())['token']) };
}

async function started(core: Record<string, object> = {}) {
  const fleet = new IdentityFleet();
  onTestFinished(() => fleet.stop());
  const port = await sparePort();
  await fleet.start(3600, {
    read_only: { enabled: true, address: '127.0.0.1', port, tls: { key: '', certs: '' } },
    ...core,
  });
  fleet.allow(app);
  return { fleet, readOnly: `http://127.0.0.1:${port}`, ...clientOf(fleet.port) };
}

const jsonAt = async (url: string) => (await (await fetch(url)).json()) as { keys: Record<string, string>[] };

it('signs the claims that it chooses, under a published key of their own, and records all but the token', async () => {
  const { fleet, readOnly, issue } = await started();
  const answer = await issue(['vault', 'sts.amazonaws.com']);
  const token = String(answer['token']);
  const jwks = await jsonAt(`${readOnly}/.well-known/jwks.json`);
  const { payload } = await jwtVerify(token, createLocalJWKSet(jwks), { issuer: ISSUER, audience: 'vault' });
  const { iat = 0, jti } = payload;
  expect(payload).toEqual({
    iss: ISSUER,
    sub: `spiffe://fleet.test/app/${hex(app.appId)}`,
    aud: ['vault', 'sts.amazonaws.com'],
    iat: expect.closeTo(Date.now() / 1000, -2),
    exp: iat + 300,
    jti: expect.stringMatching(/^[0-9a-f]{32}$/),
    compose_hash: hex(app.composeHash),
    os_image_hash: hex(IMAGE),
    instance_id: expect.stringMatching(/^[0-9a-f]{40}$/),
    platform: 'dstack-tdx',
    tcb_status: 'UpToDate',
  });
  expect(answer).toEqual({ token, spiffe_id: payload.sub, issued_at: iat, expires_at: iat + 300 });

  const { scalar } = p256KeyFromPem(readFileSync(join(fleet.workspace.keys, 'root-ca.key'), 'utf8'));
  const derived = createECDH('prime256v1');
  derived.setPrivateKey(Buffer.from(hkdfSync('sha256', scalar, 'dstack-identity-v1', 'jwt', 32)));
  const [x, y] = [1, 33].map((at) => derived.getPublicKey().toString('base64url', at, at + 32));
  const jwk = { kty: 'EC', crv: 'P-256', x: x ?? '', y: y ?? '' };
  const kid = await calculateJwkThumbprint(jwk);
  expect(jwks).toEqual({ keys: [{ ...jwk, kid, alg: 'ES256', use: 'sig' }] });
  expect(decodeProtectedHeader(token)).toEqual({ alg: 'ES256', kid, typ: 'JWT' });

  const log = linesOf(join(fleet.workspace.keys, 'audit'));
  expect(JSON.parse(log.find((line) => line.includes('IssueJwtSvid')) ?? '')).toMatchObject({
    appId: hex(app.appId),
    token: { id: jti, subject: payload.sub, audiences: payload.aud, issuedAt: iat, expiresAt: iat + 300 },
  });
  expect(log.join()).not.toContain(token.split('.')[2]);
});

it('serves the same documents on both listeners', async () => {
  const { fleet, readOnly, token } = await started();
  const main = new TlsClient(fleet.port);
  onTestFinished(() => main.close());
  for (const path of ['/.well-known/openid-configuration', '/.well-known/jwks.json'])
    expect((await main.get(path)).json()).toEqual(await jsonAt(readOnly + path));
  expect(await jsonAt(`${readOnly}/.well-known/openid-configuration`)).toEqual({
    issuer: ISSUER,
    jwks_uri: `${ISSUER}/.well-known/jwks.json`,
    authorization_endpoint: expect.stringMatching(/^https:.*\/no-login$/),
    grant_types_supported: ['implicit'],
    response_types_supported: ['id_token'],
    subject_types_supported: ['public'],
    id_token_signing_alg_values_supported: ['ES256'],
    claims_supported: Object.keys(decodeJwt(await token())),
  });
});

it('issues and publishes nothing without an issuer', async () => {
  const { readOnly, kms, issue } = await started({ identity: { issuer: undefined } });
  expect(await issue()).toMatchObject(refusal('NOT_FOUND', 'core.identity.issuer'));
  expect(await kms('GetIdentityBundle')).toHaveProperty('token_issuer', null);
  for (const name of ['jwks.json', 'openid-configuration'])
    expect((await fetch(`${readOnly}/.well-known/${name}`)).status).toBe(404);
});

it('claims no image that it has not checked', async () => {
  const { token } = await started({ image: { verify: false } });
  expect(decodeJwt(await token())).not.toHaveProperty('os_image_hash');
});

it('demands report data as specified', () => {
  const hashed = Buffer.from(['00000001ff', '0000000161', '000000026263'].join(''), 'hex');
  const tag = Buffer.concat([Buffer.from('dstack-jwt-svid-v1:'), Buffer.alloc(13)]);
  expect(hex(tokenReportData(Uint8Array.of(255), ['a', 'bc']))).toBe(
    hex(tag) + createHash('sha256').update(hashed).digest('hex'),
  );
});

it('gives no token for other evidence, for other audiences, or for a key on the connection', async () => {
  const { fleet, kms, request } = await started();
  const wrong = refusal('UNAUTHORIZED', 'Quote verification failed');
  for (const attested of [
    (challenge: Uint8Array) => svidReportData(key.spki, challenge),
    () => certificateReportData(key.spki),
  ])
    expect(await kms('IssueJwtSvid', await request(['vault'], attested))).toMatchObject(wrong);
  for (const audiences of [['bank'], ['a', 'b', 'c'], ['ab'], ['b', 'a']])
    expect(await kms('IssueJwtSvid', { ...(await request(['a', 'b'])), audiences })).toMatchObject(wrong);
  const identity = await attestedIdentity(fleet.port, machineOf(app));
  expect(await kms('IssueJwtSvid', { ...(await request()), attestation: '' }, identity)).toMatchObject(wrong);
});

it('gives a replayed request no token that lasts longer, and none after two minutes', async () => {
  const { fleet, kms, request } = await started();
  const old = await request();
  const { expires_at: end } = await kms('IssueJwtSvid', old);
  fleet.skew = 90;
  expect(await kms('IssueJwtSvid', old)).toMatchObject({ expires_at: end });
  fleet.skew = 121;
  expect(await kms('IssueJwtSvid', old)).toMatchObject(refusal('UNAUTHORIZED', 'has expired'));
});

it('issues no token that has expired already', async () => {
  const { fleet, kms, request } = await started({ identity: { token_lifetime: 30 } });
  const old = await request();
  fleet.skew = 31;
  expect(await kms('IssueJwtSvid', old)).toMatchObject(refusal('NOT_READY', 'older than the lifetime'));
});

it('names a wrong audience', async () => {
  const { issue } = await started();
  const tooMany = Array.from({ length: 9 }, (_, at) => `a${at}`);
  for (const audiences of [[], [''], ['a b'], ['a\n'], ['é'], ['a'.repeat(257)], tooMany])
    expect(await issue(audiences)).toMatchObject(refusal('INVALID_ARGUMENT', 'audience'));
});

it('obeys the audiences of the policy, and refuses an application that was removed', async () => {
  const { fleet, issue } = await started();
  fleet.allow(app, { tokenAudiences: ['vault', 'db'] });
  expect(await issue(['db', 'vault'])).toHaveProperty('token');
  for (const audiences of [['bank'], ['vault', 'bank']])
    expect(await issue(audiences)).toMatchObject(refusal('MEASUREMENT_NOT_FOUND', 'audience bank is not in'));
  expect(await issue(['Vault'])).not.toHaveProperty('token');
  fleet.allow(app, { tokenAudiences: [] });
  expect(await issue()).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
  for (const tokenAudiences of [null, 'vault', ['*']]) {
    fleet.allow(app, { tokenAudiences });
    expect(await issue()).toEqual({
      code: 'INTERNAL_ERROR',
      error: 'the policy has a malformed tokenAudiences; see the log of the KMS',
    });
  }
  fleet.revoke(app);
  expect(await issue()).toMatchObject(refusal('MEASUREMENT_NOT_FOUND', 'app not registered'));
});

it.each(['issuer.fleet.test', '*.fleet.test'])("certifies no application as %s, the issuer's host", async (name) => {
  const { kms } = await started();
  const usage = { serverAuth: true, clientAuth: false, embedQuote: false, embedAppInfo: false };
  const attest = () => machineOf(app).attest(certificateReportData(key.spki));
  const wanted = { ...usage, subject: 'web', altNames: [name], notBefore: null, notAfter: null };
  const { csr, signature } = await attestedCsr({ ...wanted, key, attest });
  expect(await kms('SignCert', { api_version: 2, csr: hex(csr), signature: hex(signature) })).toMatchObject(
    refusal('INVALID_ARGUMENT', 'is a name of the KMS'),
  );
});

it('keeps a retired key on a replica that nobody asked before the rotation', async () => {
  const source = await startSource({ identity: { issuer: ISSUER } }, [app]);
  const owner = fileGovernance(source.workspace.policyFile);
  await owner.register(await newestRoot(source.workspace));
  const next = await newestRoot(source.workspace, 'CreateRootEpoch');
  await owner.register(next);
  // It asks its policy every two seconds while a root is pending.
  await new Promise((resolve) => setTimeout(resolve, 4_500));
  await owner.activate(next);
  const { kms, token } = clientOf(source.port);
  await expect.poll(() => kms('GetMeta'), { timeout: 15_000 }).toHaveProperty('earlier_k256_pubkeys.length', 1);
  const main = new TlsClient(source.port);
  onTestFinished(() => main.close());
  const { keys } = (await main.get('/.well-known/jwks.json')).json() as { keys: { kid: string }[] };
  expect(keys.map(({ kid }) => kid)).toEqual([expect.any(String), decodeProtectedHeader(await token()).kid]);
});
