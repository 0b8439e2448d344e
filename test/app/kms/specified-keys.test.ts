// Holds a running KMS and agent against a Python program that was written from spec/key-release.md alone.
import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, expect, it } from 'vitest';
import { createGuestAgentApp, type GuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import type { AgentDirectory } from '../../support/agent-directory.ts';
import { cleanups } from '../../support/cleanups.ts';
import { attestedIdentity, IMAGE, machineOf, SEED, type TestApp, testApp } from '../../support/development-kms.ts';
import { proofKeyIn } from '../../support/kms/proofs.ts';
import { RELEASING } from '../../support/kms/releasing-methods.ts';
import { Replica, stopAll } from '../../support/kms/replica.ts';
import { type ListedRoot, verifier } from '../../support/kms/rotation.ts';
import { requireProgram } from '../../support/require-program.ts';
import { agentDirectory, call } from '../../support/running-agent.ts';
import { type Message, openSession } from '../../support/session-client.ts';

type Fields = Record<string, unknown>;
type Epochs = Readonly<Record<'root_epoch' | 'app_epoch', number>>;

/** Python gets the request, which is public, and never the answer. */
interface Exchange {
  readonly request: Fields;
  readonly answer: Fields;
}

const PROGRAM = join(import.meta.dirname, '../../support/key-release/key_release.py');
const PAGE = join(import.meta.dirname, '../../../docs/spec/key-release.md');
const INSTANCE_ID = Buffer.from('an instance, 20 long');
const ALGORITHMS = ['secp256k1', 'ed25519'];
/** Trimming or any normalization changes this text. A claim that contains it fills more than one block of Keccak. */
const NON_ASCII = ' Ключ/\u00e9e\u0301/🔑'.repeat(6);
const PATHS = ['wallet/a', '', NON_ASCII];

const pair = (root: number, app: number): Epochs => ({ root_epoch: root, app_epoch: app });
const ALL_PAIRS = [0, 1, 2].flatMap((root) => [0, 1, 258].map((app) => pair(root, app)));
/** The pairs that become current, in order. */
const HISTORY = [pair(0, 0), pair(1, 0), pair(1, 1), pair(2, 258)];
const MARKED_ROOT = 2;

afterEach(stopAll);

async function python(args: readonly string[], input?: string): Promise<unknown> {
  const running = promisify(execFile)('python3', ['-B', PROGRAM, ...args]);
  running.child.stdin?.end(input);
  return JSON.parse((await running).stdout);
}

/** Makes the root of `epoch` current, and creates that root if the KMS lacks it. */
async function advanceRoot(kms: Replica, epoch: number): Promise<ListedRoot> {
  if ((await kms.newest()).epoch < epoch) {
    const next = await kms.newest('CreateRootEpoch', { leaked: epoch === MARKED_ROOT });
    await kms.owner.register(next);
    await kms.owner.activate(next);
  }
  return kms.newest();
}

async function bootAgent(files: AgentDirectory, root: ListedRoot): Promise<GuestAgentApp> {
  const provisioning = { key_provider_id: root.ca_pubkey, source: 'kms' };
  const config = files.config({ default: { core: { provisioning, simulator: { mock_attestation_seed: hex(SEED) } } } });
  const agent = createGuestAgentApp(config, { verifier, engineSocket: join(files.path, 'docker.sock') });
  cleanups.push(() => agent.stop(0));
  await agent.start();
  return agent;
}

/** Calls the KMS as a guest of `root`. The methods that take epochs are called for each of `named` too. */
async function askKms(kms: Replica, app: TestApp, root: ListedRoot, current: Epochs, named: readonly Epochs[]) {
  const keyProvider = { name: 'kms', id: root.ca_pubkey } as const;
  const machine = machineOf(app, { app: { ...app, instanceId: INSTANCE_ID, keyProvider, storageFs: '' } });
  const keys = (kms.core['keyring_dir'] as string | undefined) ?? kms.workspace.keys;
  const proofKey = proofKeyIn({ keys }, app, { rootEpoch: root.epoch, appEpoch: current.app_epoch });
  const identity = await attestedIdentity(kms.port, machine, proofKey);
  const session = await openSession('prpc over HTTP/1.1', kms.port, identity);
  cleanups.push(() => session.close());
  const exchanges: Exchange[] = [];
  const send = async (method: string, message: Message): Promise<Fields> => {
    const { status, json } = await session.call(method, message);
    expect(status, `${method}: ${JSON.stringify(json)}`).toBe(200);
    return json;
  };
  const ask = async (method: string, message: Message): Promise<void> => {
    const answer = await send(method, message);
    exchanges.push({ request: { method, ...current, ...message, timestamp: answer['timestamp'] }, answer });
  };

  for (const epochs of [{}, ...named]) {
    await ask('KMS.GetAppKey', { api_version: 1, ...epochs });
    for (const name of PATHS.filter((path) => path !== '')) await ask('KMS.GetKey', { name, ...epochs });
  }
  await ask('KMS.GetSealedEnvPubKey', { app_id: hex(app.appId) });
  if (current.app_epoch === 0) await ask('KMS.GetAppEnvEncryptPubKey', { app_id: hex(app.appId) });

  const csr = await RELEASING['KMS.SignCert'].request({ machine, challenge: new Uint8Array() });
  const chain = (await send('KMS.SignCert', csr))['certificate_chain'] as string[];
  const [, appCa, rootCa] = chain.map((pem) =>
    hex(new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' })),
  );
  exchanges.push({ request: { method: 'KMS.SignCert', ...current }, answer: { app_ca: appCa, root_ca: rootCa } });
  return exchanges;
}

/** Calls an agent that has booted with the epochs `boot`. Each `GetKey` is called for each of `named` too. */
async function askAgent(files: AgentDirectory, boot: Epochs, named: readonly Epochs[]) {
  const exchanges: Exchange[] = [];
  const ask = async (method: string, message: Fields): Promise<void> => {
    const { status, json } = await (method.startsWith('Tappd.')
      ? call(files.tappdSock, `http://localhost/prpc/${method}?json`, message)
      : call(files.dstackSock, `http://localhost/${method}`, message));
    expect(status, `${method} ${JSON.stringify([message, json])}`).toBe(200);
    exchanges.push({ request: { method, ...boot, ...message }, answer: json });
  };

  for (const [index, path] of PATHS.entries()) {
    const purpose = PATHS.at(index - 1);
    for (const algorithm of ALGORITHMS) {
      for (const epochs of [{}, ...named]) {
        await ask('GetKey', { path, purpose, algorithm, ...epochs });
        await ask('v0/GetKey', { path, purpose, algorithm, ...epochs });
        await ask('v1/GetKey', { domain: path, algorithm, ...epochs });
      }
      await ask('Tappd.DeriveK256Key', { path, purpose, algorithm });
      await ask('Sign', { algorithm, data: hex(Buffer.from(path)) });
    }
    await ask('Tappd.DeriveKey', { path });
  }
  for (const algorithm of ['', 'k256']) await ask('GetKey', { algorithm });
  for (const half of [{ root_epoch: 0 }, { app_epoch: 0 }]) await ask('GetKey', half);
  await ask('Sign', { algorithm: 'k256', data: '' });
  expect((await call(files.dstackSock, 'http://localhost/Sign', { algorithm: '', data: '' })).status).toBe(400);
  // The second digest is above the group order.
  for (const byte of ['5a', 'ff']) await ask('Sign', { algorithm: 'secp256k1_prehashed', data: byte.repeat(32) });
  return exchanges;
}

async function expectSpecified(kms: Replica, app: TestApp, exchanges: readonly Exchange[]): Promise<void> {
  const question = {
    cert_dir: kms.workspace.keys,
    keyring_dir: kms.core['keyring_dir'],
    app_id: hex(app.appId),
    instance_id: hex(INSTANCE_ID),
    requests: exchanges.map(({ request }) => request),
  };
  const specified = (await python(['expect'], JSON.stringify(question))) as Record<'roots' | 'answers', Fields[]>;
  const { epochs } = await kms.epochs();
  expect(epochs.map((root) => ({ ...root, marked: root.epoch === MARKED_ROOT }))).toMatchObject(specified.roots);
  expect(specified.answers).toHaveLength(exchanges.length);
  for (const [index, fields] of specified.answers.entries()) {
    expect(fields).not.toEqual({});
    expect.soft(exchanges[index]?.answer, JSON.stringify(question.requests[index])).toMatchObject(fields);
  }
}

it('the Python program computes every vector of the page', async (context) => {
  requireProgram(context, 'python3');
  expect(await python(['vectors', PAGE])).toEqual({ checked: 70, wrong: [] });
});

it('a KMS and an agent give the keys of the Python program, for three epochs of each kind', async (context) => {
  requireProgram(context, 'python3');
  const kms = await Replica.bootstrap([]);
  const files = agentDirectory({
    kmsUrls: [kms.url],
    withKeys: false,
    compose: { key_provider: 'kms' },
    sysConfig: { vm_config: JSON.stringify({ os_image_hash: hex(IMAGE) }) },
  });
  const app = testApp(readFileSync(join(files.path, 'app-compose.json'), 'utf8'));
  const apps = { [hex(app.appId)]: { composeHashes: [hex(app.composeHash)], allowAnyDevice: true } };
  kms.policy = JSON.stringify({ ...(JSON.parse(kms.policy) as object), apps });

  const exchanges: Exchange[] = [];
  for (const current of HISTORY) {
    kms.setAppEpoch(app, current.app_epoch);
    const root = await advanceRoot(kms, current.root_epoch);
    const named = current === HISTORY.at(-1) ? ALL_PAIRS : [];
    const agent = await bootAgent(files, root);
    exchanges.push(...(await askKms(kms, app, root, current, named)), ...(await askAgent(files, current, named)));
    await agent.stop(0);
  }
  await expectSpecified(kms, app, exchanges);
}, 180_000);

it('the Python program also finds the roots in core.keyring_dir', async (context) => {
  requireProgram(context, 'python3');
  const app = testApp('specified');
  const first = await Replica.bootstrap([app]);
  const kms = await first.join({ keyring_dir: first.path('keyring') });
  await expectSpecified(kms, app, await askKms(kms, app, await kms.rotate(), pair(1, 0), [pair(0, 0)]));
});
