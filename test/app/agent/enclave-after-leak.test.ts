// The evidence of a Nitro Enclave names no root, so the KMS cannot read from it that the enclave had leaked keys.
import { randomBytes, X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { encodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { attestedCsr } from '../../../src/client/kms-cert-signer.ts';
import { tokenReportData } from '../../../src/lib/crypto/jwt-svid.ts';
import { randomP256Key } from '../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../src/lib/crypto/report-data.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex, readHex } from '../../../src/lib/encoding/hex.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../../src/simulator/nitro/nitro-platform.ts';
import { DEVELOPMENT_ROOT_FILES } from '../../../src/simulator/roots.ts';
import { IMAGE, SEED, testApp } from '../../support/development-kms.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { clientOn, type ListedRoot } from '../../support/kms/rotation.ts';
import { agentDirectory, call, clock } from '../../support/running-agent.ts';
import { TlsClient } from '../../support/tls-client.ts';
import { first, WITH_HEADER, workloadApiOn } from '../../support/workload-api-client.ts';

const COMPOSE = { key_provider: 'kms' };
const { appId } = testApp(JSON.stringify({ manifest_version: 2, name: 'test-app', runner: 'bash', ...COMPOSE }));
const PCRS = developmentPcrs(IMAGE);
const IMAGE_HASH = hex(sha256(Buffer.concat(PCRS.slice(0, 3))));
const enclave = createDevelopmentNitro({ seed: SEED, clock, pcrs: PCRS, appId });

async function startKms(): Promise<Replica> {
  const identity = { issuer: 'https://issuer.test' };
  const kms = new Replica({ core: { ...STANDALONE, identity }, overrides: { clock } });
  const apps = { [hex(appId)]: { composeHashes: [IMAGE_HASH], allowAnyDevice: true } };
  kms.policy = JSON.stringify({ osImages: [IMAGE_HASH], apps });
  await kms.start();
  await kms.owner.register(await kms.newest());
  return kms;
}

async function rotate(kms: Replica, leaked: boolean): Promise<ListedRoot> {
  const next = await kms.newest('CreateRootEpoch', { leaked });
  await kms.owner.register(next);
  await kms.owner.activate(next);
  await expect.poll(async () => (await kms.newest()).state, { timeout: 30_000 }).toBe('current');
  return next;
}

/** @param pin null for an agent that takes the root which it finds at its start */
async function startEnclave(kms: Replica, pin: ListedRoot | null) {
  const sysConfig = { vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }) };
  const files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose: COMPOSE, sysConfig });
  const core = {
    simulator: { mock_attestation_seed: hex(SEED), machine: 'nitro-enclave' },
    provisioning: pin === null ? { insecure_allow_unpinned_kms: true } : { key_provider_id: pin.ca_pubkey },
    insecure_allow_external_trust_anchors: true,
    collateral_file: kms.path('collateral.json'),
    root_ca: { tdx: kms.path(DEVELOPMENT_ROOT_FILES.tdx) },
  };
  const config = files.config({ default: { core }, external: { enabled: false }, 'guest-api': { enabled: false } });
  const agent = createGuestAgentApp(config, { engineSocket: join(files.path, 'docker.sock') });
  onTestFinished(() => agent.stop(500));
  await agent.start();
  const ask = async (socket: string, path: string, body: object) =>
    (await call(socket, `http://localhost/${path}`, body)).json;
  return {
    deriveKey: () => ask(files.tappdSock, 'prpc/Tappd.DeriveKey?json', { path: 'server' }),
    tlsKey: () => ask(files.dstackSock, 'GetTlsKey', {}),
    token: () => ask(files.dstackSock, 'GetToken', { audience: hex(randomBytes(4)) }),
    svid: () => first(workloadApiOn(files.dstackSock).fetchX509SVID({}, WITH_HEADER)),
  };
}

/** The key of the root that has signed the application's CA in a response. */
function rootOf(response: Record<string, unknown>): string {
  expect(response).toHaveProperty('certificate_chain');
  const [, ca, root] = (response['certificate_chain'] as string[]).map((pem) => new X509Certificate(pem));
  expect(root && ca?.verify(root.publicKey)).toBe(true);
  return hex(root?.publicKey.export({ type: 'spki', format: 'der' }) ?? new Uint8Array());
}

const LEAKED = { error: expect.stringContaining('trusts root epoch 0, which has leaked') as string };

it.each([
  ['pins the leaked root', true],
  ['pins none', false],
])(
  'a running enclave that %s gets nothing from the new root, and works after a start with the new pin',
  async (_, isPinned) => {
    const kms = await startKms();
    const leaked = await kms.newest();
    const running = await startEnclave(kms, isPinned ? leaked : null);
    const before = await running.deriveKey();
    expect(rootOf(before)).toBe(leaked.ca_pubkey);

    const next = await rotate(kms, true);
    expect(await running.deriveKey()).toMatchObject(LEAKED);
    expect(await running.tlsKey()).toMatchObject(LEAKED);
    expect(await running.token()).toMatchObject(LEAKED);
    await expect(running.svid()).rejects.toThrow('no identity issued');

    const restarted = await startEnclave(kms, next);
    const after = await restarted.deriveKey();
    expect(rootOf(after)).toBe(next.ca_pubkey);
    expect(after['key']).not.toBe(before['key']);
    expect(await restarted.token()).toHaveProperty('token');
    expect((await restarted.svid()).svids).toHaveLength(1);
  },
  120_000,
);

it('after a planned rotation it gets everything, and revoking its image ends only later certificates', async () => {
  const kms = await startKms();
  const running = await startEnclave(kms, await kms.newest());
  const { key } = await running.deriveKey();
  const next = await rotate(kms, false);
  const after = await running.deriveKey();
  expect([after['key'], rootOf(after)]).toEqual([key, next.ca_pubkey]);
  expect(await running.token()).toHaveProperty('token');
  expect((await running.svid()).svids).toHaveLength(1);

  kms.policy = kms.policy.replaceAll(IMAGE_HASH, '00'.repeat(32));
  await expect.poll(() => running.deriveKey(), { timeout: 30_000 }).toMatchObject({ code: 'MEASUREMENT_NOT_FOUND' });
  const issued = new X509Certificate((after['certificate_chain'] as string[])[0] ?? '');
  expect(issued.validToDate.getTime() / 1000 - clock()).toBeGreaterThan(9 * 365 * 86_400);
}, 120_000);

it('a caller that names no root gets certificates and tokens until a leak, and then only keys', async () => {
  const kms = await startKms();
  const key = randomP256Key(randomBytes);
  const { csr, signature } = await attestedCsr({
    key,
    attest: () => enclave.attest(certificateReportData(key.spki)),
    subject: '',
    altNames: [],
    serverAuth: true,
    clientAuth: false,
    embedQuote: false,
    embedAppInfo: false,
    notBefore: null,
    notAfter: null,
  });
  const unpinned = () => clientOn(kms.port, enclave, null);
  /** A thief with the leaked root can pose as the KMS to a running enclave, and pass its fresh request on. */
  async function tokenOnUnboundSession(): Promise<Record<string, unknown>> {
    const client = new TlsClient(kms.port);
    onTestFinished(() => client.close());
    const challenge = String((await client.call('GetIdentityBundle')).json()['challenge']);
    const attestation = hex(encodeAttestation(await enclave.attest(tokenReportData(readHex(challenge), ['a']))));
    return (await client.call('IssueJwtSvid', { audiences: ['a'], challenge, attestation })).json();
  }
  await rotate(kms, false);
  expect(await unpinned().signCert(csr, signature, '')).toHaveProperty('certificateChain.length', 3);
  expect(await tokenOnUnboundSession()).toHaveProperty('token');

  await rotate(kms, true);
  await expect(unpinned().signCert(csr, signature, '')).rejects.toThrow('does not say which root it trusts');
  expect(await tokenOnUnboundSession()).toMatchObject({ error: expect.stringContaining('session is not bound') });
  expect(await unpinned().getAppKey('')).toMatchObject({ rootEpoch: 2 });
}, 120_000);
