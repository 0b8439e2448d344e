import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { DstackClientV1 } from '../../../sdk/typescript/src/dstack-client-v1.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { fetchVariables } from '../../../src/cli/run/environment.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { dstack } from '../../support/bin/run-dstack.ts';
import { SEED, testApp } from '../../support/development-kms.ts';
import { callAdmin, openWindow } from '../../support/kms/admin-client.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { restart, start, type Started, startSource, stopAll, stops } from '../../support/kms/replicas.ts';
import { fileGovernance, type ListedRoot, newestRoot, pinnedClient, verifier } from '../../support/kms/rotation.ts';
import { agentDirectory, call } from '../../support/running-agent.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { TlsClient } from '../../support/tls-client.ts';

const APP = testApp('rotating');

afterEach(stopAll);

/** A KMS whose first root is registered in its policy file. */
async function registered(core = {}) {
  const kms = await startSource(core, [APP]);
  const owner = fileGovernance(kms.workspace.policyFile);
  const first = await newestRoot(kms.workspace);
  await owner.register(first);
  const rotate = async (): Promise<ListedRoot> => {
    const next = await newestRoot(kms.workspace, 'CreateRootEpoch');
    await owner.register(next);
    await owner.activate(next);
    return next;
  };
  return { kms, owner, first, rotate };
}

function client(port: number): TlsClient {
  const made = new TlsClient(port);
  onTestFinished(() => made.close());
  return made;
}

const admin = async ({ workspace }: Started, method: string, message = {}): Promise<string> =>
  (await callAdmin(join(workspace.directory, 'admin.sock'), method, message)).text;

it('an idle KMS activates each new root, and curl reaches both its listeners with any of them', async () => {
  const port = await sparePort();
  const { kms, first, rotate } = await registered({ read_only: { enabled: true, address: '127.0.0.1', port } });
  const [second, third] = [await rotate(), await rotate()];
  const meta = async (folder: string, at: number): Promise<unknown> => {
    const args = ['-sS', '--noproxy', '*', '--cacert', join(kms.workspace.keys, folder, 'root-ca.crt')];
    return JSON.parse(
      (await promisify(execFile)('curl', [...args, `https://localhost:${at}/prpc/GetMeta?json`])).stdout,
    );
  };
  for (const folder of ['', 'epochs/0', 'epochs/1'])
    for (const at of [kms.port, port])
      await expect
        .poll(() => meta(folder, at), { timeout: 15_000, interval: 300 })
        .toMatchObject({
          k256_pubkey: third.k256_pubkey,
          earlier_k256_pubkeys: [first.k256_pubkey, second.k256_pubkey],
          bootstrap_info: { attestation: third.attestation },
          os_image_verification: true,
        });
  const readOnly = client(port);
  expect((await readOnly.call('ReadOnly.GetSealedEnvPubKey', { app_id: hex(APP.appId) })).json()).toMatchObject({
    root_epoch: 2,
  });
  for (const path of ['/prpc/GetAppKey', '/prpc/GetKmsKey', '/prpc/GetTempCaCert', '/metrics', '/health'])
    expect((await readOnly.get(path)).status, path).toBe(path === '/health' ? 200 : 404);

  const pinned = pinnedClient(kms.port, APP, second);
  expect(await pinned.getKey('a')).toMatchObject({ rootEpoch: 1 });
  await expect(pinned.getKey('a', { rootEpoch: 2 })).rejects.toThrow('pins the root of epoch 1');
  await expect(pinnedClient(kms.port, testApp('unlisted'), third).getKey('a')).rejects.toThrow('Authorization denied');
}, 180_000);

it('of two replicas that made a root, the one that lost fetches the other, also after the activation', async () => {
  const { kms, owner } = await registered();
  const draft = await newestRoot(kms.workspace, 'CreateRootEpoch');
  expect(await newestRoot(kms.workspace, 'CreateRootEpoch')).toEqual({ ...draft, state: 'unregistered' });
  expect((await newestRoot(kms.workspace, 'CreateRootEpoch', { replace: true })).k256_pubkey).not.toBe(
    draft.k256_pubkey,
  );

  const other = await start({ auth_api: owner.authApi });
  expect((await post(other.port, 'GetSetupStatus', {})).body).toMatchObject({ provisioned: false, ready: false });
  const { body } = await post(other.port, 'Onboard', { source_url: kms.url, domain: 'localhost', rotate: true });
  expect((await post(other.port, 'GetSetupStatus', {})).body).toEqual({ ...body, provisioned: true, ready: true });
  await post(other.port, 'Finish', {});
  const source = { source_url: `https://localhost:${await serving(other.app)}` };
  const winner = await newestRoot(other.workspace);
  await openWindow(other.workspace);
  expect(winner).toMatchObject({ ...body, epoch: 1 });

  await owner.register(winner);
  expect(await admin(other, 'CreateRootEpoch', { replace: true })).toContain('is registered already');
  expect(await admin(kms, 'GetStatus')).toMatch(/"ready":true/);
  expect((await newestRoot(kms.workspace)).problems).toEqual([expect.stringContaining('lacks the registered root')]);
  await owner.activate(winner);
  const port = await serving(await restart(kms));
  expect(await admin(kms, 'GetStatus')).toMatch(/"ready":false/);
  expect(await newestRoot(kms.workspace, 'FetchRootEpochs', source)).toEqual({ ...winner, state: 'current' });
  expect(await pinnedClient(port, APP, winner).getKey('a')).toEqual(
    await pinnedClient(other.port, APP, winner).getKey('a'),
  );
}, 180_000);

it('the admin port hands over the roots to a listed, attested KMS with the token, and the main port to nobody', async () => {
  const [port, secret] = [await sparePort(), 'the token of the administrators'];
  const source = await startSource({
    handover: 'window',
    admin: { enabled: true, port, tls: {}, auth_token: secret },
    onboard: { address: '127.0.0.1', port: 0, public_key_handover: false },
    require_session_binding: true,
  });
  const replica = await start({ require_session_binding: true });
  const onboard = async (at: number, token: string): Promise<string> =>
    JSON.stringify(
      await post(replica.port, 'Onboard', {
        source_url: `https://localhost:${at}`,
        source_token: token,
        domain: 'localhost',
      }),
    );
  expect(await onboard(source.port, '')).toContain('public KMS key handover is disabled');
  expect(await onboard(port, '')).toContain('needs an admin token');
  expect(await onboard(port, 'wrong')).toContain('refused the admin token');
  const unattested = await client(port).call('Admin.GetKmsKey', {}, { authorization: `Bearer ${secret}` });
  expect(unattested.json()).toMatchObject({ code: 'UNAUTHORIZED' });
  expect(await onboard(port, secret)).toContain('only while an administrator lets it');
  await client(port).call('Admin.SetHandoverWindow', { seconds: 60 }, { authorization: `Bearer ${secret}` });
  expect(await onboard(port, secret)).toContain(source.root);
  expect(
    String((await client(source.port).get('/metrics')).body).match(/^dstack_kms_key_releases_total.*export.*/gm),
  ).toEqual([
    'dstack_kms_key_releases_total{listener="rpc",operation="kms_export_keys"} 0',
    'dstack_kms_key_releases_total{listener="admin",operation="kms_export_keys"} 1',
  ]);
}, 180_000);

it('agents keep working through a rotation, and a redeployed one gets its old keys through the SDK', async () => {
  const { kms, owner, first, rotate } = await registered({ image: { verify: false } });
  const files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms' } });
  const composeHash = hex(sha256(readFileSync(join(files.path, 'app-compose.json'))));
  const policy = JSON.parse(readFileSync(kms.workspace.policyFile, 'utf8')) as { osImages: string[] };
  const apps = { [composeHash.slice(0, 40)]: { composeHashes: [composeHash], allowAnyDevice: true } };
  writeFileSync(
    kms.workspace.policyFile,
    JSON.stringify({ ...policy, osImages: [...policy.osImages, '44'.repeat(32)], apps }),
  );
  let stop = async (): Promise<void> => undefined;
  stops.push(() => stop());
  const boot = async (pin: ListedRoot, source = 'kms'): Promise<void> => {
    await stop();
    const provisioning = { key_provider_id: pin.ca_pubkey, source, write_keys_file: true };
    const config = files.config({
      default: { core: { provisioning, simulator: { mock_attestation_seed: hex(SEED) } } },
    });
    const agent = createGuestAgentApp(config, { verifier, engineSocket: join(files.path, 'docker.sock') });
    stop = () => agent.stop(500);
    await agent.start();
  };
  const getKey = (epochs = {}) => new DstackClientV1(files.dstackSock).getKey('data', 'ed25519', epochs);

  const variables = async (epochs = {}): Promise<string[]> => {
    const said: string[] = [];
    const options = { key: ['KEY=db'], keyEncoding: 'hex', sealedEnv: [], endpoint: files.dstackSock } as const;
    const set = await fetchVariables({ ...options, ...epochs }, (line) => said.push(line));
    return [...set.values(), ...said];
  };

  await boot(first);
  const old = await getKey();
  const [oldVariable, ...nothing] = await variables();
  expect(nothing).toEqual([]);
  const next = await rotate();
  await owner.rotateApp();
  for (const subject of ['during.example', 'after.example']) {
    const { json } = await call(files.dstackSock, 'http://localhost/v1/IssueCert', { subject });
    const [leaf = ''] = json['certificate_chain'] as string[];
    // The extension of notes/epochs.md section 7 has the app epoch that this boot has measured.
    expect(hex(new X509Certificate(leaf).raw)).toContain('3014060a2b0601040183e73d010a0406040400000000');
  }
  expect(await getKey()).toEqual(old);
  await expect(getKey({ rootEpoch: 1 })).rejects.toThrow('key_provider_id');
  await boot(first);
  expect(await getKey()).toMatchObject({ root_epoch: 0, app_epoch: 1 });

  await boot(next);
  const rotated = await getKey();
  expect(await variables()).toEqual([
    expect.not.stringMatching(String(oldVariable)),
    'KEY is the key of --root-epoch 1 --app-epoch 1',
  ]);
  expect(await variables({ rootEpoch: 0, appEpoch: 0 })).toEqual([
    oldVariable,
    'KEY is the key of --root-epoch 0 --app-epoch 0',
  ]);
  const printed = await dstack([
    'key',
    'get',
    'db',
    '--json',
    '--root-epoch',
    '0',
    '--app-epoch',
    '0',
    '--endpoint',
    files.dstackSock,
  ]);
  expect(JSON.parse(String(printed.stdout))).toMatchObject({ key: oldVariable, root_epoch: 0, app_epoch: 0 });
  // As dstack 0.6 writes it: the epochs in the provider only, and no temporary CA.
  const written = JSON.parse(readFileSync(files.keysFile, 'utf8')) as object;
  const provider = { Kms: { url: `${kms.url}/prpc`, pubkey: next.ca_pubkey, root_epoch: 1, app_epoch: 1 } };
  writeFileSync(
    files.keysFile,
    JSON.stringify({ ...written, root_epoch: undefined, app_epoch: undefined, key_provider: provider }),
  );
  await boot(next, 'file');
  expect([await getKey(), await getKey({ rootEpoch: 1, appEpoch: 1 })]).toEqual([rotated, rotated]);
  expect(rotated.key).not.toEqual(old.key);
  expect(await getKey({ rootEpoch: 0, appEpoch: 0 })).toEqual(old);
  await expect(getKey({ appEpoch: 2 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await kms.app.stop(0);
  expect((await getKey({ rootEpoch: 0, appEpoch: 0 })).key).toEqual(old.key);
  const uncached = await call(files.dstackSock, 'http://localhost/v1/GetKey', {
    domain: 'data',
    algorithm: 'ed25519',
    root_epoch: 0,
  });
  expect(uncached.json).toMatchObject({ code: 'NOT_READY' });
}, 180_000);

it('the read-only listener answers the call that finds a new root current', async () => {
  const port = await sparePort();
  const { rotate } = await registered({ read_only: { enabled: true, address: '127.0.0.1', port } });
  await rotate();
  const answer = await client(port).call('ReadOnly.GetSealedEnvPubKey', { app_id: hex(APP.appId) });
  expect(answer.json()).toMatchObject({ root_epoch: 1 });
}, 180_000);

it('without self-authorization, a replica that missed a rotation is not ready and publishes no retired CA', async () => {
  const { kms, owner, first } = await registered({ insecure_skip_self_authorization: true });
  const caller = client(kms.port);
  expect((await caller.call('GetIdentityBundle', {})).json()).toMatchObject({ root_epoch: 0 });
  const elsewhere = { ...first, epoch: 1, k256_pubkey: `02${'11'.repeat(32)}` };
  await owner.register(elsewhere);
  await owner.activate(elsewhere);
  await expect.poll(async () => (await caller.get('/ready')).status, { timeout: 15_000, interval: 300 }).toBe(503);
  expect((await caller.call('GetIdentityBundle', {})).json()).toMatchObject({ code: 'INTERNAL_ERROR' });
}, 180_000);

it('the SPIFFE bundle lists a pending root only while it is registered', async () => {
  const kms = await startSource({}, [APP]);
  const { policyFile } = kms.workspace;
  const owner = fileGovernance(policyFile);
  const caller = client(kms.port);
  const listed = (...epochs: number[]) =>
    expect
      .poll(async () => (await caller.call('GetIdentityBundle', {})).json(), { timeout: 15_000, interval: 300 })
      .toMatchObject({ authorities: epochs.map((epoch) => ({ root_epoch: epoch })) });
  const withoutRoots = readFileSync(policyFile);
  await owner.register(await newestRoot(kms.workspace));
  const withFirstRoot = readFileSync(policyFile);
  const next = await newestRoot(kms.workspace, 'CreateRootEpoch');
  await listed(0);
  for (const withdrawn of [withFirstRoot, withoutRoots]) {
    writeFileSync(policyFile, withFirstRoot);
    await owner.register(next);
    await listed(0, 1);
    writeFileSync(policyFile, withdrawn);
    await listed(0);
  }
}, 180_000);
