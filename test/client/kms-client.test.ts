import { randomBytes } from 'node:crypto';
import { afterEach, describe, expect, it } from 'vitest';
import { STRICT_POLICY } from '../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../src/attestation/evidence/attestation-verifier.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { P256Key } from '../../src/lib/crypto/p256.ts';
import { p256KeyToPem } from '../../src/lib/crypto/p256-pem.ts';
import { certificateReportData } from '../../src/lib/crypto/report-data.ts';
import { CollateralError } from '../../src/lib/errors/collateral-error.ts';
import { createKmsClient, type KmsClient, type KmsClientOptions } from '../../src/client/kms-client.ts';
import { loadCertificateAuthority } from '../../src/lib/x509/certificate-authority.ts';
import { parseCertificate } from '../../src/lib/x509/certificate.ts';
import { signCsr } from '../../src/lib/x509/csr.ts';
import { certificatePem, parsePemChain } from '../../src/lib/x509/pem.ts';
import { issueAppLeaf, issueRootCa, issueTempCa } from '../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../src/lib/x509/validity.ts';
import { createDevelopmentTdx } from '../../src/simulator/tdx/tdx-platform.ts';
import { developmentRoots } from '../../src/simulator/roots.ts';
import {
  APP_KEY_ANSWER,
  kmsCertificate,
  ROOT_KEY,
  ROOT_PEM,
  startTestKms,
  TEMP_KEY,
  TEMP_PEM,
  type TestKms,
  type TestKmsOptions,
} from '../support/test-kms.ts';
import { verifyCertificate } from '../support/attestation/certificate-evidence.ts';
import { refusedWith } from '../support/refused-with.ts';

const clock = (): number => Math.floor(Date.now() / 1000);
const tdx = (seed: number, tdAttributes?: Uint8Array): ReturnType<typeof createDevelopmentTdx> =>
  createDevelopmentTdx({
    seed: new Uint8Array(32).fill(seed),
    clock,
    app: {
      appId: new Uint8Array(20).fill(0x11),
      composeHash: new Uint8Array(32).fill(0x22),
      instanceId: new Uint8Array(20).fill(0x33),
      keyProvider: null,
      storageFs: '',
    },
    imageHash: new Uint8Array(32).fill(0x44),
    vmConfig: null,
    ...(tdAttributes === undefined ? {} : { tdAttributes }),
  });
const platform = tdx(9);
const verifier = createAttestationVerifier({
  roots: developmentRoots(new Uint8Array(32).fill(9)),
  collateral: platform.collateral,
  clock,
});

let kms: TestKms | null = null;
afterEach(async () => {
  await kms?.stop();
  kms = null;
});

async function start(
  options: Partial<TestKmsOptions> = {},
  client: Partial<KmsClientOptions> = {},
): Promise<{ kms: TestKms; client: KmsClient }> {
  kms = await startTestKms({ evidence: platform, ...options });
  return { kms, client: clientOf(kms.url, client) };
}

const clientOf = (url: string, options: Partial<KmsClientOptions> = {}): KmsClient =>
  createKmsClient({
    url,
    evidence: platform,
    verifier,
    appraisal: STRICT_POLICY,
    rootPem: null,
    rootSpki: null,
    insecureAllowUnattestedKms: false,
    bindSession: false,
    clock,
    random: randomBytes,
    ...options,
  });

async function certificateRequest(): Promise<ReturnType<typeof signCsr>> {
  const key = new P256Key(new Uint8Array(32).fill(5));
  const config = {
    organization: null,
    subject: 'a',
    subjectAltNames: [],
    serverAuth: true,
    clientAuth: false,
    withAttestation: false,
    withAppInfo: false,
    notBefore: null,
    notAfter: null,
  };
  return signCsr(key, config, encodeAttestation(await platform.attest(certificateReportData(key.spki))));
}

const failure = (code: string): unknown => expect.objectContaining({ name: 'KmsClientError', code });

describe('createKmsClient', () => {
  it('shows evidence bound to its TLS key and gets the application keys', async () => {
    const { kms: server, client } = await start({}, { rootSpki: ROOT_KEY.spki });
    const answer = await client.getAppKey('{"a":1}');
    expect(Buffer.from(answer.k256Key).toString('hex')).toBe(APP_KEY_ANSWER.k256_key);
    expect(Buffer.from(answer.osImageHash).toString('hex')).toBe(APP_KEY_ANSWER.os_image_hash);
    expect(server.calls.map(({ method }) => method)).toEqual(['GetTempCaCert', 'GetSessionChallenge', 'GetAppKey']);
    expect(server.calls[2]?.body).toEqual({
      api_version: 1,
      vm_config: '{"a":1}',
      pinned_ca_pubkey: Buffer.from(ROOT_KEY.spki).toString('hex'),
    });
    const shown = await verifyCertificate(server.calls[2]?.client ?? new Uint8Array(), verifier);
    expect(shown.variant).toBe('dstack-tdx');
  });

  it('presents its launch ticket with every request for keys', async () => {
    const launchTicket = 't'.repeat(32);
    const { kms: server, client } = await start({}, { launchTicket });
    await client.getAppKey('');
    await client.getKey('my-key');
    const { csr, signature } = await certificateRequest();
    await client.signCert(csr, signature, '');
    expect(server.calls.map(({ method, body }) => [method, body['launch_ticket']])).toEqual([
      ['GetTempCaCert', undefined],
      ['GetSessionChallenge', undefined],
      ['GetAppKey', launchTicket],
      ['GetKey', launchTicket],
      ['SignCert', launchTicket],
    ]);
  });

  it('gets a named key, asking for the temporary CA once', async () => {
    const { kms: server, client } = await start();
    expect(Buffer.from((await client.getKey('my-key')).key).toString('hex')).toBe('66'.repeat(32));
    await client.getKey('my-key');
    expect(server.calls.map(({ method }) => method)).toEqual(['GetTempCaCert', 'GetKey', 'GetKey']);
    expect(server.calls[2]?.client).toEqual(server.calls[1]?.client);
  });

  it('makes a new client certificate when the evidence has aged', async () => {
    let seconds = clock();
    const { kms: server, client } = await start({}, { clock: () => seconds });
    await client.getKey('a');
    seconds += 601;
    await client.getKey('a');
    const [first, second] = server.calls.filter(({ method }) => method === 'GetKey');
    expect(second?.client).not.toEqual(first?.client);
  });

  it('gets over a wrong temporary CA, which anybody on the network can have sent', async () => {
    let seconds = clock();
    const other = { temp_ca_cert: certificatePem(issueTempCa(ROOT_KEY, defaultValidity(seconds))) };
    const body = JSON.stringify({ ...other, temp_ca_key: p256KeyToPem(ROOT_KEY), ca_cert: ROOT_PEM });
    const answers: Record<string, { status: number; body: string }> = { GetTempCaCert: { status: 200, body } };
    const { kms: server, client } = await start({ answers }, { clock: () => seconds });
    await client.getKey('a');
    expect(server.calls.at(-1)?.client).toHaveLength(0);
    delete answers['GetTempCaCert'];
    seconds += 601;
    await client.getKey('a');
    expect(server.calls.at(-1)?.client).not.toHaveLength(0);
  });

  it('accepts a URL that ends in /prpc, and refuses any that is not https', async () => {
    const { kms: server } = await start();
    expect((await clientOf(`${server.url}/prpc/`).getKey('a')).key).toHaveLength(32);
    for (const url of ['http://localhost', 'localhost', '']) {
      expect(() => clientOf(url)).toThrow(
        expect.objectContaining({ name: 'ConfigError', code: 'CONFIG_INVALID' }) as Error,
      );
    }
  });

  it.each([
    [403, 'MEASUREMENT_NOT_FOUND'],
    [422, 'UNAUTHORIZED'],
    [503, 'NOT_READY'],
    [400, null],
  ])("takes status %i of upstream's KMS for the code %s", async (status, kmsCode) => {
    const { client } = await start({ answers: { GetAppKey: { status, body: '{"error":"no"}' } } });
    await expect(client.getAppKey('')).rejects.toMatchObject({ code: 'KMS_REFUSED', kmsCode });
  });

  it('passes the refusal of the KMS on with its code', async () => {
    const { client } = await start({
      answers: { GetKey: { status: 400, body: '{"error":"Boot denied: no","code":"MEASUREMENT_NOT_FOUND"}' } },
    });
    await expect(client.getKey('a')).rejects.toEqual(
      expect.objectContaining({ code: 'KMS_REFUSED', kmsCode: 'MEASUREMENT_NOT_FOUND' }),
    );
  });
});

describe('createKmsClient trusts no server', () => {
  it.each<[string, Partial<TestKmsOptions>, Partial<KmsClientOptions>]>([
    ['without attestation', { evidence: null }, {}],
    ['of another name', { domain: 'kms.example' }, {}],
    ['whose evidence another root signed', { evidence: tdx(8) }, {}],
    ['that is debuggable', { evidence: tdx(9, Uint8Array.of(1, 0, 0, 0x10, 0, 0, 0, 0)) }, {}],
    ['with another root than the pinned one', {}, { rootSpki: new P256Key(new Uint8Array(32).fill(7)).spki }],
    [
      'that does not chain to the known root',
      {},
      { rootPem: certificatePem(issueRootCa(new P256Key(new Uint8Array(32).fill(7)), defaultValidity(clock()))) },
    ],
  ])('%s', async (_what, server, client) => {
    const started = await start(server, client);
    await expect(started.client.getAppKey('')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
    expect(started.kms.calls.filter(({ method }) => method !== 'GetTempCaCert')).toEqual([]);
  });

  it('whose evidence is bound to another key', async () => {
    const certificate = await kmsCertificate(platform, 'localhost', new P256Key(new Uint8Array(32).fill(7)).spki);
    const { client, kms: server } = await start({ certificate });
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
    expect(server.calls).toHaveLength(1);
  });

  it('whose root stands beside the pinned one, under a label that only OpenSSL reads', async () => {
    const key = new P256Key(new Uint8Array(32).fill(7));
    const pem = certificatePem(issueRootCa(key, defaultValidity(clock())));
    const certificate = await kmsCertificate(platform, 'localhost', undefined, loadCertificateAuthority(pem, key));
    const ca = { temp_ca_cert: TEMP_PEM, temp_ca_key: p256KeyToPem(TEMP_KEY) };
    const roots = pem.replaceAll(' CERTIFICATE', ' X509 CERTIFICATE') + ROOT_PEM;
    const { client, kms: server } = await start(
      { certificate, answers: { GetTempCaCert: { status: 200, body: JSON.stringify({ ...ca, ca_cert: roots }) } } },
      { rootSpki: ROOT_KEY.spki },
    );
    await expect(client.getAppKey('')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
    expect(server.calls.map(({ method }) => method)).toEqual(['GetTempCaCert']);
  });

  it('that is an application under the same root', async () => {
    const spki = parseCertificate(
      parsePemChain(await kmsCertificate(platform, 'localhost'), 1)[0] ?? new Uint8Array(),
    ).spki;
    const root = loadCertificateAuthority(ROOT_PEM, ROOT_KEY);
    const leaf = {
      subject: { organization: null, commonName: 'x' },
      spki,
      subjectAltNames: ['localhost'],
      serverAuth: true,
      clientAuth: false,
      appId: null,
      appInfo: null,
      attestation: null,
      validity: defaultValidity(clock()),
    };
    const { client } = await start(
      { certificate: certificatePem(issueAppLeaf(leaf, root)) },
      { insecureAllowUnattestedKms: true },
    );
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
  });

  it('unless an operator allowed one without attestation; bad evidence stays bad', async () => {
    const unattested = await start({ evidence: null }, { insecureAllowUnattestedKms: true });
    expect((await unattested.client.getKey('a')).key).toHaveLength(32);
    await unattested.kms.stop();
    const forged = await start({ evidence: tdx(8) }, { insecureAllowUnattestedKms: true });
    await expect(forged.client.getKey('a')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
  });

  it('that names another root in the key answer', async () => {
    const other = certificatePem(issueRootCa(new P256Key(new Uint8Array(32).fill(7)), defaultValidity(clock())));
    const { client } = await start({
      answers: { GetAppKey: { status: 200, body: JSON.stringify({ ...APP_KEY_ANSWER, ca_cert: other }) } },
    });
    await expect(client.getAppKey('')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
  });
});

it('createKmsClient goes on when the certificate of the known root has ended, under the same key only', async () => {
  const ended = defaultValidity(clock() - 3651 * 86_400);
  const known = (key: P256Key) => ({ rootPem: certificatePem(issueRootCa(key, ended)), rootSpki: key.spki });
  const { client, kms: server } = await start({}, known(ROOT_KEY));
  const { csr, signature } = await certificateRequest();
  expect(await client.signCert(csr, signature, '')).toHaveProperty('certificateChain.length', 3);
  expect(await client.getKey('a')).toHaveProperty('key');
  const stranger = clientOf(server.url, known(new P256Key(new Uint8Array(32).fill(7))));
  await expect(stranger.signCert(csr, signature, '')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
});

describe('createKmsClient while collateral cannot be had', () => {
  const blind = createAttestationVerifier({
    roots: developmentRoots(new Uint8Array(32).fill(9)),
    collateral: { getCollateral: () => Promise.reject(new CollateralError('COLLATERAL_UNAVAILABLE', 'no PCCS')) },
    clock,
  });
  it('has certificates signed by a KMS under the known root, and takes no keys', async () => {
    const { client } = await start({}, { verifier: blind, rootPem: ROOT_PEM });
    const { csr, signature } = await certificateRequest();
    expect(await client.signCert(csr, signature, '')).toHaveProperty('certificateChain.length', 3);
    await expect(client.getAppKey('')).rejects.toMatchObject({ name: 'CollateralError' });
  });

  it('has none signed by an application under that root', async () => {
    const leaf = {
      subject: { organization: null, commonName: 'localhost' },
      subjectAltNames: ['localhost'],
      serverAuth: true,
      clientAuth: false,
      appId: null,
      appInfo: null,
      attestation: null,
    };
    const spki = new P256Key(new Uint8Array(32).fill(3)).spki;
    const certificate = certificatePem(
      issueAppLeaf({ ...leaf, spki, validity: defaultValidity(clock()) }, loadCertificateAuthority(ROOT_PEM, ROOT_KEY)),
    );
    const { client, kms: server } = await start({ certificate }, { verifier: blind, rootPem: ROOT_PEM });
    const { csr, signature } = await certificateRequest();
    await expect(client.signCert(csr, signature, '')).rejects.toEqual(failure('KMS_NOT_TRUSTED'));
    expect(server.calls).toEqual([]);
  });
});

describe('createKmsClient with a server that misbehaves', () => {
  it.each([
    ['not JSON', { status: 200, body: 'hello' }],
    ['an error that is no text', { status: 404, body: '{"error":{"code":404}}' }],
    ['a key of another length', { status: 200, body: '{"key":"66"}' }],
    ['a key that is no hex', { status: 200, body: `{"key":"${'zz'.repeat(32)}"}` }],
    ['an endless answer', { status: 200, body: `{"key":"${'0'.repeat(5 * 1024 * 1024)}"}` }],
  ])('refuses %s', async (_what, answer) => {
    const { client } = await start({ answers: { GetKey: answer } });
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_ANSWER_INVALID'));
  });

  it.each([
    ['root_epoch', { rootEpoch: 1 }, {}],
    ['root_epoch', { rootEpoch: 0 }, { root_epoch: 1 }],
    ['app_epoch', { appEpoch: 1 }, {}],
    ['app_epoch', { appEpoch: 0 }, { app_epoch: 1 }],
  ])('refuses keys of another %s than %j', async (field, wanted, given) => {
    const answer = { status: 200, body: JSON.stringify({ ...APP_KEY_ANSWER, key: '66'.repeat(32), ...given }) };
    const { client } = await start({ answers: { GetKey: answer, GetAppKey: answer } });
    const refusal = refusedWith('KMS_ANSWER_INVALID', `${field} is not the one asked for`);
    await expect(client.getKey('a', wanted)).rejects.toEqual(refusal);
    await expect(client.getAppKey('', wanted)).rejects.toEqual(refusal);
  });

  it.each([
    [{ root_links: ['text'] }, 'the link certificates of the KMS cannot be read'],
    [{ ca_cert: 'text' }, 'the root CA of the KMS is not a certificate'],
    [{ temp_ca_cert: 'text' }, 'the temporary CA of the KMS is not a CA'],
  ])('asks for no key after GetTempCaCert has answered %j', async (change, text) => {
    const usual = { temp_ca_cert: TEMP_PEM, temp_ca_key: p256KeyToPem(TEMP_KEY), ca_cert: ROOT_PEM };
    const answers = { GetTempCaCert: { status: 200, body: JSON.stringify({ ...usual, ...change }) } };
    const { client, kms: server } = await start({ answers }, { rootSpki: ROOT_KEY.spki });
    await expect(client.getKey('a')).rejects.toEqual(refusedWith('KMS_ANSWER_INVALID', text));
    expect(server.calls).toHaveLength(1);
  });

  it('refuses an empty certificate chain', async () => {
    const { client } = await start({ answers: { SignCert: { status: 200, body: '{"certificate_chain":[]}' } } });
    const { csr, signature } = await certificateRequest();
    await expect(client.signCert(csr, signature, '')).rejects.toEqual(
      refusedWith('KMS_ANSWER_INVALID', 'certificate_chain is empty'),
    );
  });

  it('gives up on silence, and on a port nobody listens on', async () => {
    const { client, kms: server } = await start({ answers: { GetKey: 'silence' } }, { totalTimeoutMs: 300 });
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_UNREACHABLE'));
    await server.stop();
    await expect(clientOf(server.url).getKey('a')).rejects.toEqual(failure('KMS_UNREACHABLE'));
  });

  it('gives up when it changes to another protocol', async () => {
    const { client } = await start({ answers: { GetTempCaCert: 'upgrade' } });
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_UNREACHABLE'));
  });

  it('tries the temporary CA again after a failure', async () => {
    const answers: Record<string, { status: number; body: string }> = {
      GetTempCaCert: { status: 500, body: '{"error":"x"}' },
    };
    const { client } = await start({ answers });
    await expect(client.getKey('a')).rejects.toEqual(failure('KMS_REFUSED'));
    delete answers['GetTempCaCert'];
    expect((await client.getKey('a')).key).toHaveLength(32);
  });
});
