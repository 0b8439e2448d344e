import { randomBytes, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Code } from '@connectrpc/connect';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { randomP256Key } from '../../src/lib/crypto/p256.ts';
import { p256KeyFromPem, p256KeyToPem } from '../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';
import { svidReportData } from '../../src/lib/crypto/svid-report-data.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { attestedCsr } from '../../src/client/kms-cert-signer.ts';
import { loadCertificateAuthority } from '../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../src/lib/x509/pem.ts';
import { issueRaClient } from '../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { attestedIdentity, machineOf, NOW, testApp } from '../support/development-kms.ts';
import { type FleetMember, IdentityFleet } from '../support/identity-fleet.ts';
import { linesOf } from '../support/kms/audit-files.ts';
import { call, startAgent } from '../support/running-agent.ts';
import { type ClientIdentity, TlsClient } from '../support/tls-client.ts';
import { first, WITH_HEADER as options, workloadApiOn as on } from '../support/workload-api-client.ts';

const fleet = new IdentityFleet();
const app = testApp('direct');
const key = randomP256Key(randomBytes);
let bound: FleetMember;

beforeAll(async () => {
  await fleet.start(3600);
  fleet.allow(app, { identityNames: ['Payments.internal'] });
  bound = await fleet.add('bound', { requireSessionBinding: true });
});
afterAll(() => fleet.stop());

async function kms(method: string, body: object = {}, identity: ClientIdentity = null) {
  const client = new TlsClient(fleet.port, identity);
  onTestFinished(() => client.close());
  return (await client.call(method, body)).json();
}

const bytes = (text: unknown): Buffer => Buffer.from(String(text), 'hex');
const refusal = (code: string, text: string) => ({ code, error: expect.stringContaining(text) });

async function request(of = app, attested = svidReportData) {
  const challenge = bytes((await kms('GetIdentityBundle'))['challenge']);
  return {
    public_key: hex(key.spki),
    challenge: hex(challenge),
    attestation: hex(encodeAttestation(await machineOf(of).attest(attested(key.spki, challenge)))),
    signature: hex(key.sign(svidReportData(key.spki, challenge))),
  };
}

async function issued(of = app): Promise<X509Certificate> {
  return new X509Certificate(bytes((await kms('IssueSvid', await request(of)))['certificate']));
}

describe('IssueSvid', () => {
  it('names the application for an hour, and records it', async () => {
    const [leaf, id] = [await issued(), hex(app.appId)];
    expect(leaf.subjectAltName).toBe(
      `URI:spiffe://fleet.test/app/${id}, DNS:${id}.app.fleet.test, DNS:payments.internal`,
    );
    expect(leaf.subject).toBe(`OU=${hex(app.composeHash)}\nCN=${id}`);
    expect((Date.parse(leaf.validTo) - Date.now()) / 1000).toBeCloseTo(3600, -2);
    const record = linesOf(join(fleet.workspace.keys, 'audit')).find((line) =>
      line.includes(leaf.serialNumber.toLowerCase()),
    );
    expect(JSON.parse(record ?? '')).toMatchObject({ release: 'IssueSvid', appId: id });
    expect((await issued()).serialNumber).not.toBe(leaf.serialNumber);
  });

  it('gives a name that two applications list to neither', async () => {
    const twins = [testApp('a'), testApp('b')];
    for (const twin of twins) fleet.allow(twin, { identityNames: ['db.internal'] });
    for (const twin of twins) expect((await issued(twin)).checkHost('db.internal')).toBeUndefined();
  });

  it('refuses an unlisted application', async () => {
    expect(await kms('IssueSvid', await request(testApp('unlisted')))).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
  });

  it('refuses an old request, and old evidence with a new challenge', async () => {
    const old = await request();
    fleet.skew = 121;
    onTestFinished(() => void (fleet.skew = 0));
    expect(await kms('IssueSvid', old)).toMatchObject(refusal('UNAUTHORIZED', 'has expired'));
    const mixed = { ...(await request()), attestation: old.attestation };
    expect(await kms('IssueSvid', mixed)).toMatchObject(refusal('UNAUTHORIZED', 'Quote verification failed'));
  });

  it.each(['public_key', 'challenge', 'signature'] as const)('names a damaged %s', async (field) => {
    const good = await request();
    const flipped = hex(bytes(good[field]).map((byte, at) => (at === 30 ? byte ^ 1 : byte)));
    for (const value of ['', good[field].slice(0, -2), `${good[field]}00`, flipped])
      expect(await kms('IssueSvid', { ...good, [field]: value })).toMatchObject(
        refusal(field === 'challenge' ? 'UNAUTHORIZED' : 'INVALID_ARGUMENT', field),
      );
  });

  it('does not exchange evidence with RA-TLS in either direction', async () => {
    expect(await kms('IssueSvid', await request(app, certificateReportData))).toMatchObject({ code: 'UNAUTHORIZED' });
    const temp = await kms('GetTempCaCert');
    const ca = loadCertificateAuthority(String(temp['temp_ca_cert']), p256KeyFromPem(String(temp['temp_ca_key'])));
    const withEvidence = async (attested: typeof svidReportData) => {
      const attestation = bytes((await request(app, attested)).attestation);
      const cert = certificatePem(issueRaClient({ spki: key.spki, attestation, validity: defaultValidity(NOW) }, ca));
      return kms('GetAppKey', {}, { key: p256KeyToPem(key), cert });
    };
    expect(await withEvidence(certificateReportData)).toHaveProperty('k256_key');
    expect(await withEvidence(svidReportData)).toMatchObject({ code: 'UNAUTHORIZED' });
  });
});

describe('requireSessionBinding', () => {
  const NOT_BOUND = refusal('UNAUTHORIZED', 'requires session binding for this application');

  it.each(['GetKey', 'GetAppKey'])(
    'keeps %s from the holder of an RA-TLS key, for that application only',
    async (method) => {
      const { json } = await call(bound.dstackSock, 'http://localhost/GetTlsKey', {
        subject: 'web',
        usage_ra_tls: true,
      });
      const identity = { key: String(json['key']), cert: (json['certificate_chain'] as string[]).join('') };
      const message = method === 'GetKey' ? { name: 'n' } : {};
      expect(await kms(method, message, identity)).toMatchObject(NOT_BOUND);
      expect(await kms(method, message, await attestedIdentity(fleet.port, machineOf(app)))).not.toHaveProperty(
        'error',
      );
    },
  );

  it('covers certificates', async () => {
    expect(await kms('IssueSvid', await request(bound.app))).toMatchObject(NOT_BOUND);
    const usage = { serverAuth: true, clientAuth: false, embedQuote: false, embedAppInfo: false };
    const attest = () => machineOf(bound.app).attest(certificateReportData(key.spki));
    const wanted = { ...usage, subject: 'web', altNames: [], notBefore: null, notAfter: null };
    const { csr, signature } = await attestedCsr({ ...wanted, key, attest });
    expect(await kms('SignCert', { api_version: 2, csr: hex(csr), signature: hex(signature) })).toMatchObject(
      NOT_BOUND,
    );
  });
});

describe('the Workload API', () => {
  it.each(['identitySock', 'dstackSock'] as const)('serves on %s what the files hold', async (socket) => {
    const { svids } = await first(on(bound[socket]).fetchX509SVID({}, options));
    await expect.poll(() => existsSync(join(bound.directory, 'svid.pem'))).toBe(true);
    const der = (name: string) => hex(new X509Certificate(readFileSync(join(bound.directory, name))).raw);
    expect(svids.map(({ spiffeId, x509Svid, bundle }) => [spiffeId, hex(x509Svid), hex(bundle)])).toEqual([
      [bound.spiffeId, der('svid.pem'), der('bundle.pem')],
    ]);
    const { bundles } = await first(on(bound[socket]).fetchX509Bundles({}, options));
    expect(Object.entries(bundles).map(([id, cas]) => [id, hex(cas)])).toEqual([
      ['spiffe://fleet.test', der('bundle.pem')],
    ]);
  });

  it('needs the security header', async () => {
    const client = on(bound.identitySock);
    await expect(first(client.fetchX509SVID({}))).rejects.toMatchObject({ code: Code.InvalidArgument });
    await expect(first(client.fetchX509Bundles({}))).rejects.toMatchObject({ code: Code.InvalidArgument });
  });

  it('is a group of its own', async () => {
    await expect(first(on(bound.evidenceSock).fetchX509SVID({}, options))).rejects.toThrow(
      'not allowed on this socket',
    );
    const { json } = await call(bound.identitySock, 'http://localhost/GetKey', { path: 'a' });
    expect(json['error']).toContain('not allowed on this socket');
  });

  it('says that it needs a KMS', async () => {
    const { directory } = await startAgent({}, {}, { engineSocket: join(bound.directory, 'docker.sock') });
    await expect(first(on(directory.dstackSock).fetchX509SVID({}, options))).rejects.toThrow('comes from a KMS');
  });
});
