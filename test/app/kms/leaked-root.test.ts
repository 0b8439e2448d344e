// What a copy of the key directory is worth after a rotation.
import { createPublicKey, randomBytes, X509Certificate } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { STRICT_POLICY } from '../../../src/attestation/appraisal/policy.ts';
import { createKmsKeySource } from '../../../src/kms/roots/kms-key-source.ts';
import { evidenceInCertificate } from '../../../src/attestation/ra-tls/sent-evidence.ts';
import { makeProof } from '../../../src/lib/crypto/key-proof.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { issuerOf } from '../../../src/lib/x509/certificate-authority.ts';
import { issueRaClient, RA_CLIENT_NAME } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity, LAST_SECOND } from '../../../src/lib/x509/validity.ts';
import { proofKeyIn } from '../../support/kms/proofs.ts';
import { p256KeyFromPem } from '../../../src/lib/crypto/p256-pem.ts';
import { sessionReportData } from '../../../src/lib/crypto/session-report-data.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { attestationIn } from '../../../src/kms/keys/rpc-certificate.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { signCsr } from '../../../src/lib/x509/csr.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { clock, configOf, machineOf, NOW, testApp } from '../../support/development-kms.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { restart, start, type Started, startSource, stopAll, stops } from '../../support/kms/replicas.ts';
import { fileGovernance, newestRoot, pinnedClient, verifier } from '../../support/kms/rotation.ts';
import { openSession, type SessionClient } from '../../support/session-client.ts';
import type { ClientIdentity } from '../../support/tls-client.ts';

const APP = testApp('application');
/** The application of every KMS on the development platform. */
const KMS_APP = {
  appId: testApp('dstack-node development KMS app id').appId,
  composeHash: testApp('dstack-node development KMS compose file').composeHash,
};
const NOT_BOUND = { error: expect.stringContaining('session is not bound') };

afterEach(stopAll);

const copyOf = ({ workspace }: Started) => ({
  key: readFileSync(join(workspace.keys, 'rpc.key'), 'utf8'),
  cert: readFileSync(join(workspace.keys, 'rpc.crt'), 'utf8'),
});

/** A KMS whose TLS files were copied, and which then got a second, registered root. */
async function leaked() {
  const kms = await startSource({}, [APP, KMS_APP]);
  const copy = copyOf(kms);
  const owner = fileGovernance(kms.workspace.policyFile);
  await owner.register(await newestRoot(kms.workspace));
  const next = await newestRoot(kms.workspace, 'CreateRootEpoch');
  await owner.register(next);
  const activate = async (): Promise<void> => {
    await owner.activate(next);
    expect(await newestRoot(kms.workspace)).toMatchObject({ state: 'current' });
  };
  return { kms, copy, next, activate };
}

async function connect(port: number, identity: ClientIdentity = null): Promise<SessionClient> {
  const session = await openSession('prpc over HTTP/1.1', port, identity);
  onTestFinished(session.close);
  return session;
}

const shownBy = ({ socket }: SessionClient): X509Certificate =>
  new X509Certificate(certificatePem(socket.getPeerCertificate().raw));
const spkiOf = (certificate: X509Certificate): string => hex(parseCertificate(certificate.raw).spki);

/** A server with the TLS files of a KMS. @returns its port, and the Authorization header of each request */
async function impostor(files: NonNullable<ClientIdentity>, status: number, body: string) {
  const tokens: (string | undefined)[] = [];
  const server = createServer(files, (request, response) => {
    tokens.push(request.headers.authorization);
    response.writeHead(status).end(body);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close().closeAllConnections());
  return { port: (server.address() as AddressInfo).port, tokens };
}

it('the copied TLS key fetches no later root, pending or current', async () => {
  const { kms, copy, activate } = await leaked();
  const fetched = async (port: number) => (await (await connect(port, copy)).call('GetKmsKey')).json;
  expect(await fetched(kms.port)).toMatchObject(NOT_BOUND);
  await activate();
  expect(await fetched(kms.port)).toMatchObject(NOT_BOUND);
  expect(await fetched(await serving(await restart(kms)))).toMatchObject(NOT_BOUND);
});

it("the copied TLS key binds no session with the KMS's own answer to the challenge", async () => {
  const { kms, copy, activate } = await leaked();
  const reflect = async (session: SessionClient) => {
    const nonce = (await session.call('GetSessionChallenge')).bytes('nonce');
    const attestation = (await session.call('GetSessionEvidence', { nonce })).bytes('attestation');
    return (await session.call('BindSession', { attestation })).json;
  };
  const early = await connect(kms.port, copy);
  expect(await reflect(early)).toMatchObject({ error: expect.stringContaining('shows the TLS key of this KMS') });
  await activate();
  for (const session of [early, await connect(kms.port, copy)]) {
    expect(await reflect(session)).toHaveProperty('error');
    expect((await session.call('GetKmsKey')).json).toMatchObject(NOT_BOUND);
  }
});

it("the copied TLS key gets no later key or certificate of the KMS's own application", async () => {
  const { kms, copy, next, activate } = await leaked();
  const evidence = evidenceInCertificate(new X509Certificate(copy.cert).raw, null)?.evidence;
  const config = { organization: null, subject: 'a.example', subjectAltNames: [], notBefore: null, notAfter: null };
  const usage = { serverAuth: true, clientAuth: true, withAttestation: false, withAppInfo: false };
  const { attestation } = evidence as { attestation: Uint8Array };
  const csr = signCsr(p256KeyFromPem(copy.key), { ...config, ...usage }, attestation);
  // With the root, the thief has the proof key too, and makes a certificate for the copied key.
  const key = p256KeyFromPem(copy.key);
  const proof = makeProof(proofKeyIn(kms.workspace, KMS_APP), certificateReportData(key.spki), LAST_SECOND);
  const proved = issueRaClient(
    { spki: key.spki, attestation, validity: defaultValidity(NOW), proof },
    issuerOf(RA_CLIENT_NAME, key),
  );
  const session = await connect(kms.port, { key: copy.key, cert: certificatePem(proved) });
  const calls = [
    ['GetAppKey', { api_version: 1 }],
    ['GetKey', { name: 'a' }],
    ['SignCert', { api_version: 2, ...csr }],
  ] as const;
  for (const [method, message] of calls) expect((await session.call(method, message)).status, method).toBe(200);
  await activate();
  for (const [method, message] of calls) expect((await session.call(method, message)).json).toMatchObject(NOT_BOUND);
  expect((await session.call('GetKey', { name: 'a', root_epoch: 0 })).status).toBe(200);
  expect(await pinnedClient(kms.port, APP, next).getKey('a')).toMatchObject({ rootEpoch: 1 });
});

it('a later root certifies only keys that are not stored, and another one at each start', async () => {
  const { kms, copy, next, activate } = await leaked();
  const stored = spkiOf(new X509Certificate(copy.cert));
  const early = await connect(kms.port);
  expect(spkiOf(shownBy(early))).toBe(stored);
  await activate();

  const nonce = new Uint8Array(32);
  const proof = decodeAttestation((await early.call('GetSessionEvidence', { nonce })).bytes('attestation'));
  const reportData = sessionReportData({ exporter: early.exporter, spki: Buffer.from(stored, 'hex'), nonce });
  expect(hex(proof.stack.reportData), 'an open connection keeps its key').toBe(hex(reportData));

  const activated = shownBy(await connect(kms.port));
  const restarted = shownBy(await connect(await serving(await restart(kms))));
  expect(new Set([stored, spkiOf(activated), spkiOf(restarted)]).size).toBe(3);
  const kept = copyOf(kms);
  expect([kept.key, attestationIn(kept.cert)]).toEqual([copy.key, attestationIn(copy.cert)]);
  const root = createPublicKey({ key: Buffer.from(next.ca_pubkey, 'hex'), format: 'der', type: 'spki' });
  expect([activated, restarted, new X509Certificate(kept.cert)].map((leaf) => leaf.verify(root))).toEqual([
    true,
    true,
    false,
  ]);
  const keyFiles = readdirSync(kms.workspace.keys, { recursive: true, encoding: 'utf8' }).filter((name) =>
    /(ca|rpc)\.key$/.test(name),
  );
  for (const name of keyFiles)
    expect(hex(p256KeyFromPem(readFileSync(join(kms.workspace.keys, name), 'utf8')).spki)).not.toBe(spkiOf(restarted));
});

it('a renewed certificate of a later root fits the key in memory', async () => {
  const { kms, activate } = await leaked();
  await activate();
  await kms.app.stop(500);
  let now = NOW;
  const app = createKmsApp(configOf(kms.workspace), { clock: () => now });
  stops.push(() => app.stop(500));
  await app.start();
  const port = await serving(app);
  const first = shownBy(await connect(port));
  now += 86_401;
  await expect
    .poll(async () => shownBy(await connect(port)).validTo, { timeout: 20_000, interval: 300 })
    .not.toBe(first.validTo);
  const stored = new X509Certificate(copyOf(kms).cert);
  expect(Date.parse(stored.validTo), 'the stored one tells the time too').toBeGreaterThan(Date.parse(first.validTo));
});

it('a joining KMS that requires bound sessions gives its token to no server with a copied TLS key', async () => {
  const copy = copyOf(await startSource());
  const replica = await start({ require_session_binding: true });
  for (const [status, body, reason] of [
    [401, '', 'wants the admin token before it has proved the session'],
    [400, '{"error":"Service not found"}', 'Service not found'],
    [200, '{"attestation":"00"}', 'not at the other end'],
  ] as const) {
    const { port, tokens } = await impostor(copy, status, body);
    const request = { source_url: `https://localhost:${port}`, source_token: 't', domain: 'localhost' };
    expect((await post(replica.port, 'Onboard', request)).body['error']).toContain(reason);
    expect(tokens).toEqual([undefined]);
  }
});

it('every joining KMS asks for the proof before it shows its token, and goes on without only where its settings say so', async () => {
  const copy = copyOf(await startSource());
  const options = {
    evidence: machineOf(APP),
    verifier,
    appraisal: STRICT_POLICY,
    clock,
    random: randomBytes,
  };
  for (const [insecureJoinUnbound, status, body, later] of [
    [true, 200, '{"attestation":"00"}', []],
    [true, 400, '{"error":"Service not found"}', ['Bearer t']],
    [true, 401, '', ['Bearer t']],
    [false, 401, '', []],
    [false, 400, '{"error":"Service not found"}', []],
  ] as const) {
    const { port, tokens } = await impostor(copy, status, body);
    const source = createKmsKeySource({ ...options, insecureJoinUnbound, requireSessionBinding: false });
    const target = { url: `https://localhost:${port}`, token: 't', admit: async () => undefined };
    await expect(source.rootKeys(target)).rejects.toThrow();
    expect(tokens).toEqual([undefined, ...later]);
  }
});
