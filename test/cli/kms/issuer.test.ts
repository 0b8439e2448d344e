import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { TOKEN_KEY_PREFIX } from '../../../src/lib/crypto/jwt-svid.ts';
import { P256Key } from '../../../src/lib/crypto/p256.ts';
import { K256Key, signMessage } from '../../../src/lib/crypto/sign-message.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { loadCertificateAuthority } from '../../../src/lib/x509/certificate-authority.ts';
import { certificatePem } from '../../../src/lib/x509/pem.ts';
import { issueAppLeaf } from '../../../src/lib/x509/profiles.ts';
import { defaultValidity } from '../../../src/lib/x509/validity.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { startSource, stopAll } from '../../support/kms/replicas.ts';
import { fileGovernance, newestRoot } from '../../support/kms/rotation.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import * as mock from '../../support/test-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

vi.setConfig({ testTimeout: 120_000 });

const ISSUER = 'https://id.example.com/dstack';
const FILES = ['jwks.json', 'openid-configuration'];

let folder: string;
beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'issuer-'))));
afterEach(async () => {
  await stopAll();
  rmSync(folder, { recursive: true });
});

const fileOf = (name: string): string => join(folder, 'site/.well-known', name);

async function issuer(url: string, root: string, ...more: string[]) {
  const ended = await dstack(['kms', 'issuer', '-k', url, '--root-ca', root, '-o', join(folder, 'site'), ...more]);
  return { ...ended, stdout: ended.stdout.toString() };
}

const failure = (status: number, text: string) => ({ status, stdout: '', stderr: expect.stringContaining(text) });

it('writes the bytes that the KMS serves, and names the state of each key through a rotation', async () => {
  const { url, port, workspace } = await startSource({ identity: { issuer: ISSUER } });
  const served = async (name: string): Promise<string> => {
    const client = new TlsClient(port);
    onTestFinished(() => client.close());
    return (await client.get(`/.well-known/${name}`)).body.toString();
  };
  const kids = async (): Promise<string[]> =>
    (JSON.parse(await served('jwks.json')) as { keys: { kid: string }[] }).keys.map(({ kid }) => kid);
  const expectWritten = async (root: string, states: string[], advice: string): Promise<void> => {
    const { status, stdout, stderr } = await issuer(url, root);
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
    const lines = (await kids()).map((kid, epoch) => `  key ${kid}  root epoch ${epoch}  ${states[epoch]}\n`);
    expect(stdout).toContain(`issuer ${ISSUER}\n${lines.join('')}`);
    expect(stdout).toContain(advice);
    expect(readdirSync(fileOf(''))).toEqual(FILES);
    for (const name of FILES) expect(readFileSync(fileOf(name), 'utf8')).toBe(await served(name));
  };
  await expectWritten(join(workspace.keys, 'root-ca.crt'), ['signing'], 'wrote ');

  const owner = fileGovernance(workspace.policyFile);
  const first = await newestRoot(workspace);
  await owner.register(first);
  const next = await newestRoot(workspace, 'CreateRootEpoch');
  await owner.register(next);
  await expect.poll(kids, { timeout: 20_000 }).toHaveLength(2);
  await expectWritten(first.ca_pubkey, ['signing', 'pending'], 'before the pending root is activated');
  expect(await issuer(url, next.ca_pubkey)).toEqual(failure(1, 'is not the pinned one'));

  await owner.activate(next);
  await expect.poll(() => newestRoot(workspace), { timeout: 20_000 }).toMatchObject({ state: 'current' });
  expect(await issuer(url, first.ca_pubkey)).toEqual(failure(1, 'its root was rotated'));
  await expectWritten(next.ca_pubkey, ['retired', 'signing'], 'token_lifetime');
  const [retired, signing] = await kids();
  expect(JSON.parse((await issuer(url, next.ca_pubkey, '--json')).stdout)).toEqual({
    issuer: ISSUER,
    keys: [
      { kid: retired, rootEpoch: 0, state: 'retired' },
      { kid: signing, rootEpoch: 1, state: 'signing' },
    ],
    files: FILES.map(fileOf),
  });
});

it('names the setting that a KMS without tokens lacks, and the read-only port', async () => {
  const port = await sparePort();
  const { url, workspace } = await startSource({ read_only: { enabled: true, address: '127.0.0.1', port } });
  const root = join(workspace.keys, 'root-ca.crt');
  expect(await issuer(url, root)).toEqual(failure(1, 'core.identity.issuer'));
  expect(await issuer(`https://localhost:${port}`, root)).toEqual(failure(1, 'is not the main port'));
  expect(readdirSync(folder)).toEqual([]);
});

const scalar = (fill: number): Uint8Array => new Uint8Array(32).fill(fill);
const SIGNER = new K256Key(scalar(4));
const PIN = hex(mock.ROOT_KEY.spki);

function keyOf(epoch: number, signer = SIGNER, signedIssuer = ISSUER): Record<string, unknown> {
  const { spki } = new P256Key(scalar(10 + epoch));
  const signature = signMessage(signer, TOKEN_KEY_PREFIX, spki, Buffer.from(signedIssuer));
  return { root_epoch: epoch, public_key: hex(spki), signature: hex(signature) };
}

const json = (body: object, status = 200) => ({ status, body: JSON.stringify(body) });
const bundleOf = (...keys: object[]) => json({ root_epoch: 0, token_issuer: { url: ISSUER, keys } });

async function mockKms(bundle = bundleOf(keyOf(0)), options: Partial<mock.TestKmsOptions> = {}): Promise<string> {
  const meta = json({ ca_cert: mock.ROOT_PEM, k256_pubkey: hex(SIGNER.publicKey) });
  const kms = await mock.startTestKms({
    evidence: null,
    answers: { GetMeta: meta, GetIdentityBundle: bundle },
    ...options,
  });
  onTestFinished(() => kms.stop());
  return kms.url;
}

it.each([
  ['a key that another root signed', bundleOf(keyOf(0), keyOf(1, new K256Key(scalar(5)))), 'epoch 1 is not signed'],
  ['a key of another issuer', bundleOf(keyOf(0, SIGNER, 'https://other.example.com')), 'is not signed'],
  ['a key with the signature of another', bundleOf({ ...keyOf(0), public_key: PIN }), 'is not signed'],
  ['a signature of zeros', bundleOf({ ...keyOf(0), signature: '00'.repeat(65) }), 'is not signed'],
  ['no key', bundleOf(), 'lacks the key that signs now'],
  ['no signing key', bundleOf(keyOf(1)), 'lacks the key that signs now'],
  ["upstream's KMS", json({ error: 'Service not found: GetIdentityBundle' }, 400), 'a KMS of dstack-node'],
])('writes nothing for %s', async (_what, bundle, text) => {
  expect(await issuer(await mockKms(bundle), PIN)).toEqual(failure(1, text));
  expect(readdirSync(folder)).toEqual([]);
});

it('writes nothing unless the pinned root certifies the server as a KMS of that name', async () => {
  const otherRoot = loadCertificateAuthority(mock.TEMP_PEM, mock.TEMP_KEY);
  const leaf = issueAppLeaf(
    {
      subject: { organization: null, commonName: 'localhost' },
      spki: new P256Key(scalar(3)).spki,
      subjectAltNames: ['localhost'],
      serverAuth: true,
      clientAuth: false,
      appId: new Uint8Array(20),
      appInfo: null,
      attestation: null,
      validity: defaultValidity(Math.floor(Date.now() / 1000)),
    },
    loadCertificateAuthority(mock.ROOT_PEM, mock.ROOT_KEY),
  );
  for (const [options, text] of [
    [{ certificate: await mock.kmsCertificate(null, 'localhost', undefined, otherRoot) }, 'cannot connect'],
    [{ domain: 'other.example.com' }, 'other.example.com'],
    [{ certificate: certificatePem(leaf) }, 'server cert usage'],
  ] as const)
    expect(await issuer(await mockKms(undefined, options), PIN)).toEqual(failure(1, text));
  expect(await issuer(await mockKms(), hex(mock.TEMP_KEY.spki))).toEqual(failure(1, 'is not the pinned one'));
  expect(readdirSync(folder)).toEqual([]);
});

it('names wrong options, and a KMS that does not answer', async () => {
  const url = await mockKms();
  expect(await dstack(['kms', 'issuer', '-k', url, '-o', folder])).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('--root-ca'),
  });
  expect(await issuer(url, 'abcd')).toEqual(failure(2, '--root-ca is neither'));
  expect(await issuer(url, join(folder, 'missing.pem'))).toEqual(failure(2, 'missing.pem'));
  expect(await issuer(url.replace('https', 'http'), PIN)).toEqual(failure(2, 'must be an https URL'));
  const closed = `https://localhost:${await sparePort()}`;
  expect(await issuer(closed, PIN, '-o', '')).toEqual(failure(2, '--output must name a folder'));
  expect(await issuer(closed, PIN)).toEqual(failure(3, 'cannot connect'));
  expect(readdirSync(folder)).toEqual([]);
});

it('leaves the files of another issuer alone, and writes no document that points to missing keys', async () => {
  const url = await mockKms();
  mkdirSync(fileOf('jwks.json'), { recursive: true });
  expect(await issuer(url, PIN)).toEqual(failure(2, 'is not a regular file'));
  expect(existsSync(fileOf('openid-configuration'))).toBe(false);

  rmSync(fileOf('jwks.json'), { recursive: true });
  writeFileSync(fileOf('openid-configuration'), JSON.stringify({ issuer: `${ISSUER}/staging` }));
  expect(await issuer(url, PIN)).toEqual(failure(1, 'is not of the issuer'));
  expect(existsSync(fileOf('jwks.json'))).toBe(false);
});

it('needs no native addon', async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('NODE_OPTIONS', '--no-addons');
  expect(await issuer(await mockKms(), PIN)).toMatchObject({ status: 0, stderr: '' });
  expect(readdirSync(fileOf(''))).toEqual(FILES);
});

it('reports a KMS that cannot ask its policy as unavailable', async () => {
  const url = await mockKms(json({ code: 'INTERNAL_ERROR', error: 'could not ask the policy' }, 400));
  expect(await issuer(url, PIN)).toEqual(failure(3, 'could not ask the policy'));
});
