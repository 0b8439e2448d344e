import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it, vi } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { sealEnv } from '../../../src/client/index.ts';
import { findEpochs } from '../../../src/guest-agent/provisioning/boot-epochs.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { KmsClientError } from '../../../src/lib/errors/kms-client-error.ts';
import { NOW, SEED, testApp } from '../../support/development-kms.ts';
import { startSource, stopAll, stops } from '../../support/kms/replicas.ts';
import { fileGovernance, type ListedRoot, newestRoot, pinnedClient, verifier } from '../../support/kms/rotation.ts';
import { agentDirectory, call } from '../../support/running-agent.ts';

afterEach(stopAll);

it('behind a boot flow that records no epochs, the agent finds them or refuses what depends on them', async () => {
  const kms = await startSource({ image: { verify: false } }, []);
  const { policyFile } = kms.workspace;
  const owner = fileGovernance(policyFile);
  const compose = { key_provider: 'kms', allowed_envs: ['A'] };
  const files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose });
  const composeHash = hex(sha256(readFileSync(join(files.path, 'app-compose.json'))));
  const appId = composeHash.slice(0, 40);
  const policy = JSON.parse(readFileSync(policyFile, 'utf8')) as { osImages: string[] };
  const apps = { [appId]: { composeHashes: [composeHash], allowAnyDevice: true } };
  writeFileSync(policyFile, JSON.stringify({ ...policy, osImages: [...policy.osImages, '44'.repeat(32)], apps }));

  let stop = async (): Promise<void> => undefined;
  stops.push(() => stop());
  async function start(pin: ListedRoot, source: string): Promise<void> {
    await stop();
    const provisioning = { key_provider_id: pin.ca_pubkey, source, write_keys_file: true };
    const core = { provisioning, simulator: { mock_attestation_seed: hex(SEED) } };
    const agent = createGuestAgentApp(files.config({ default: { core } }), {
      verifier,
      engineSocket: join(files.path, 'docker.sock'),
    });
    stop = () => agent.stop(500);
    await agent.start();
  }
  const [client, v1] = [new DstackClient(files.dstackSock), new DstackClientV1(files.dstackSock)];
  /** The current keys as the agent gives them when it knows their epochs, and a start on them as dstack 0.5 writes them. */
  async function generation(pin: ListedRoot) {
    await start(pin, 'kms');
    const older = JSON.stringify(JSON.parse(readFileSync(files.keysFile, 'utf8')), (name, value) =>
      /_epoch$|^sealed_env_key$/.test(name) ? undefined : value,
    );
    const boot = (): Promise<void> => (writeFileSync(files.keysFile, older), start(pin, 'file'));
    return { boot, key: await client.getKey('db'), v1Key: await v1.getKey('db', 'ed25519') };
  }
  const seal = (pin: ListedRoot, legacy: boolean) => {
    // The KMS's clock stands still.
    vi.setSystemTime(NOW * 1000);
    return sealEnv({ A: 'a' }, { url: kms.url, root: pin.ca_pubkey, appId, legacy }).finally(() => vi.useRealTimers());
  };
  const open = async (file: Uint8Array) =>
    (await call(files.dstackSock, 'http://localhost/OpenSealedEnv', { sealed_env: hex(file) })).json;
  const opened = { env: [{ key: 'A', value: 'a' }] };

  const first = await newestRoot(kms.workspace);
  await owner.register(first);
  const original = await generation(first);
  const [legacy, sealed] = [await seal(first, true), await seal(first, false)];
  const next = await newestRoot(kms.workspace, 'CreateRootEpoch');
  await owner.register(next);
  await owner.activate(next);
  await expect.poll(async () => (await newestRoot(kms.workspace)).state, { timeout: 30_000 }).toBe('current');
  const rotated = await generation(next);
  await owner.rotateApp();
  const raised = await generation(next);

  for (const [{ boot, key, v1Key }, root_epoch, app_epoch] of [
    [original, 0, 0],
    [rotated, 1, 0],
    [raised, 1, 1],
  ] as const) {
    await boot();
    expect({ ...(await v1.getKey('db', 'ed25519')) }).toEqual({ ...v1Key, root_epoch, app_epoch });
    expect({ ...(await client.getKey('db')) }).toEqual({ ...key, root_epoch, app_epoch });
    for (const wanted of [original.key, key])
      expect(hex(await client.getKey('db', '', undefined, wanted))).toBe(hex(wanted));
    expect(hex(await v1.getKey('db', 'ed25519', { root_epoch: 0, app_epoch: 0 }))).toBe(hex(original.v1Key));
    expect([await open(legacy), await open(sealed)]).toEqual([opened, opened]);
  }

  await kms.app.stop(0);
  expect(hex(await v1.getKey('db', 'ed25519'))).toBe(hex(raised.v1Key));
  await original.boot();
  expect({ ...(await client.getKey('db')) }).toEqual({ ...original.key, root_epoch: null, app_epoch: null });
  expect(await open(legacy)).toEqual(opened);
  const refusal = { code: 'NOT_READY', message: expect.stringContaining('did not record the epochs') as string };
  await expect(client.getKey('db', '', undefined, original.key)).rejects.toMatchObject(refusal);
  await expect(v1.getKey('db', 'ed25519')).rejects.toMatchObject(refusal);
}, 180_000);

it('a KMS that is older than epochs has the first ones, and no other failure says so', async () => {
  const app = testApp('older');
  const kms = await startSource({}, [app]);
  const client = pinnedClient(kms.port, app, await newestRoot(kms.workspace));
  const keys = await client.getAppKey('');
  const find = (refusal: string, appId = app.appId) => {
    const getSealedEnvPubKey = () => Promise.reject(new KmsClientError('KMS_REFUSED', refusal));
    return findEpochs(keys, appId, { ...client, getSealedEnvPubKey }, new AbortController().signal);
  };
  const absent = 'Request failed with status=400, error=Service not found: GetSealedEnvPubKey';
  expect(await find(absent)).toEqual({ rootEpoch: 0, appEpoch: 0 });
  await expect(find('the policy is away')).rejects.toThrow('the policy is away');
  await expect(find(absent, Buffer.alloc(20))).rejects.toThrow('fit the signature');
}, 60_000);
