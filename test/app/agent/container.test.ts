// The platform `agent`, with the settings of its image. Our own agent stands in for that of the OS image, and for its boot flow.
import { X509Certificate } from 'node:crypto';
import { appendFileSync, chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { decodeJwt } from 'jose';
import { parse } from 'smol-toml';
import { afterEach, describe, expect, it } from 'vitest';
import { DstackClient, DstackClientV1 } from '../../../sdk/typescript/src/index.ts';
import { type AgentOverrides, createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { sparePort } from '../../../src/cli/dev/free-port.ts';
import { parseAgentConfig } from '../../../src/guest-agent/config/agent-config.ts';
import { mergeDocuments } from '../../../src/lib/config/merge.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import type { AgentDirectory } from '../../support/agent-directory.ts';
import { SEED } from '../../support/development-kms.ts';
import { Replica } from '../../support/kms/replica.ts';
import { startSource, stopAll, stops } from '../../support/kms/replicas.ts';
import { fileGovernance, newestRoot, verifier } from '../../support/kms/rotation.ts';
import { agentDirectory, call, startAgent } from '../../support/running-agent.ts';
import { first, WITH_HEADER, workloadApiOn } from '../../support/workload-api-client.ts';

afterEach(stopAll);

const SETTINGS = parse(readFileSync(new URL('../../../deploy/agent/dstack-guest-agent.toml', import.meta.url), 'utf8'));

function containerConfig({ path, keysFile, dstackSock }: AgentDirectory, change: object = {}) {
  const core = {
    agent_socket: dstackSock,
    keys_file: keysFile,
    compose_file: join(path, 'app-compose.json'),
    sys_config_file: join(path, 'sys-config.json'),
    docker_socket: join(path, 'docker.sock'),
    pccs_url: 'http://127.0.0.1:1',
  };
  const mounts = {
    default: { core },
    internal: { address: `unix:${join(path, 'volume/dstack.sock')}` },
    external: { address: '127.0.0.1', port: 0 },
  };
  return parseAgentConfig([mounts, change].reduce(mergeDocuments, SETTINGS), 'test');
}

async function startContainer(files: AgentDirectory, change: object = {}, overrides: AgentOverrides = {}) {
  const app = createGuestAgentApp(containerConfig(files, change), { verifier, ...overrides });
  stops.push(() => app.stop(500));
  const listeners = await app.start();
  const [socket, address] = [join(files.path, 'volume/dstack.sock'), listeners.external?.address];
  const url = address?.kind === 'tcp' ? `http://127.0.0.1:${address.port}` : '';
  return { app, listeners, socket, url, client: new DstackClient(socket) };
}

const post = async (socket: string, method: string, body: object) =>
  (await call(socket, `http://localhost/${method}`, body)).json;

/** A machine that has booted with the keys of a KMS, and whose keys file names no epochs, as on a stock image. */
async function bootedMachine() {
  const core = { image: { verify: false }, identity: { issuer: 'https://issuer.example.com' } };
  const { app, workspace } = await startSource(core, []);
  await app.stop(0);
  // Nothing else takes this port while the KMS is away.
  const kms = await Replica.start({ core, workspace, port: await sparePort(), endsWith: stops });
  const root = await newestRoot(kms.workspace);
  const compose = { key_provider: 'kms', key_provider_id: root.ca_pubkey };
  const files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose });
  const composeHash = hex(sha256(readFileSync(join(files.path, 'app-compose.json'))));
  const { policyFile } = kms.workspace;
  const policy = JSON.parse(readFileSync(policyFile, 'utf8')) as { osImages: string[] };
  const apps = { [composeHash.slice(0, 40)]: { composeHashes: [composeHash], allowAnyDevice: true } };
  writeFileSync(policyFile, JSON.stringify({ ...policy, osImages: [...policy.osImages, '44'.repeat(32)], apps }));
  const owner = fileGovernance(policyFile);
  await owner.register(root);
  let stop = async (): Promise<void> => undefined;
  stops.push(() => stop());
  async function boot(): Promise<void> {
    await stop();
    const provisioning = { source: 'kms', write_keys_file: true };
    const settings = { default: { core: { provisioning, simulator: { mock_attestation_seed: hex(SEED) } } } };
    const engineSocket = join(files.path, 'docker.sock');
    const agent = createGuestAgentApp(files.config(settings), { verifier, engineSocket });
    stop = () => agent.stop(500);
    await agent.start();
    const keys: unknown = JSON.parse(readFileSync(files.keysFile, 'utf8'));
    writeFileSync(
      files.keysFile,
      JSON.stringify(keys, (name, value: unknown) => (/_epoch$|^sealed_env_key$/.test(name) ? undefined : value)),
    );
  }
  await boot();
  return { kms, files, owner, boot, ofImage: new DstackClient(files.dstackSock) };
}

describe('with a KMS', { timeout: 120_000 }, () => {
  it('gives the keys of the boot, also after a new app epoch and a restart, and earlier ones by their epoch', async () => {
    const { files, owner, boot, ofImage } = await bootedMachine();
    const original = await ofImage.getKey('db');
    const before = await startContainer(files);
    expect(hex(await before.client.getKey('db'))).toBe(hex(original));
    await owner.rotateApp();
    await before.app.stop(500);

    const restarted = await startContainer(files);
    expect(hex(await restarted.client.getKey('db'))).toBe(hex(original));
    const v1Key = async (socket: string) => hex(await new DstackClientV1(socket).getKey('db', 'ed25519'));
    expect(await v1Key(restarted.socket)).toBe(await v1Key(files.dstackSock));
    await restarted.app.stop(500);

    await boot();
    const { client, socket } = await startContainer(files);
    expect(hex(await client.getKey('db'))).toBe(hex(await ofImage.getKey('db')));
    expect(hex(await client.getKey('db'))).not.toBe(hex(original));
    // The KMS gives this key only for a proof, since the evidence comes from a machine that has booted.
    expect(await post(socket, 'GetKey', { path: 'db', app_epoch: 0 })).toMatchObject({ key: hex(original) });
  });

  it('gets an SVID and a token, and writes them for every user of the volume', async () => {
    const { files } = await bootedMachine();
    const at = (name: string): string => join(files.path, 'volume', name);
    const identity = { directory: at('svid'), tokens: [{ audience: 'vault', file: at('vault/token') }] };
    const { socket, client } = await startContainer(files, { identity });
    const { svids } = await first(workloadApiOn(socket).fetchX509SVID({}, WITH_HEADER));
    const spiffeId = svids[0]?.spiffeId ?? '';
    expect(spiffeId).toContain(`/app/${(await client.info()).app_id}`);
    expect(await post(socket, 'GetToken', { audience: 'db' })).toMatchObject({ spiffe_id: spiffeId });
    expect(decodeJwt(readFileSync(at('vault/token'), 'utf8'))).toMatchObject({ sub: spiffeId, aud: ['vault'] });
    await expect.poll(() => new X509Certificate(readFileSync(at('svid/svid.pem'))).subjectAltName).toContain(spiffeId);
    const modes = ['svid', 'vault', 'svid/svid_key.pem', 'vault/token'].map((name) => statSync(at(name)).mode & 0o777);
    expect(modes).toEqual([0o755, 0o755, 0o644, 0o644]);
  });

  it('gives keys and evidence while the KMS is away, and an identity once it is back', async () => {
    const { kms, files, ofImage } = await bootedMachine();
    await kms.stop();
    const { client, socket, url } = await startContainer(files);
    expect(hex(await client.getKey('db'))).toBe(hex(await ofImage.getKey('db')));
    expect((await call(null, `${url}/attestation?challenge=01`)).status).toBe(200);
    const token = () => post(socket, 'GetToken', { audience: 'db' });
    expect(await token()).toMatchObject({ code: 'NOT_READY' });
    await kms.start();
    await expect.poll(token, { timeout: 60_000 }).toHaveProperty('token');
  });
});

describe('the start', () => {
  it('ends for a compose file that the evidence does not name', async () => {
    const { directory } = await startAgent();
    appendFileSync(join(directory.path, 'app-compose.json'), '\n');
    await expect(startContainer(directory)).rejects.toThrow('is not the compose file this machine was measured with');
  });

  it('ends for a keys file with other keys than the other agent has', async () => {
    const { directory } = await startAgent();
    const keys = JSON.parse(readFileSync(directory.keysFile, 'utf8')) as object;
    writeFileSync(directory.keysFile, JSON.stringify({ ...keys, k256_key: '11'.repeat(32) }));
    await expect(startContainer(directory)).rejects.toThrow('has other keys than the agent at');
  });

  it("leaves the keys file's mode alone, without a warning", async () => {
    const { directory } = await startAgent();
    chmodSync(directory.keysFile, 0o644);
    const warnings: string[] = [];
    await startContainer(directory, {}, { log: { ...SILENT, warn: (_fields, text) => void warnings.push(text) } });
    expect([warnings, statSync(directory.keysFile).mode & 0o777]).toEqual([[], 0o644]);
  });

  it('waits for the other agent, and answers NOT_READY until then', async () => {
    const files = agentDirectory();
    const { socket } = await startContainer(files);
    const key = () => post(socket, 'GetKey', { path: 'db' });
    expect(await key()).toMatchObject({ code: 'NOT_READY', error: expect.stringContaining('cannot be reached') });
    const other = createGuestAgentApp(files.config(), { engineSocket: join(files.path, 'docker.sock') });
    stops.push(() => other.stop(500));
    await other.start();
    await expect.poll(key, { timeout: 30_000 }).toEqual(await post(files.dstackSock, 'GetKey', { path: 'db' }));
  });

  it('ends if the socket stays dead, so that Docker mounts it again', { timeout: 60_000 }, async () => {
    const { app } = await startContainer(agentDirectory());
    await expect(app.ended).rejects.toThrow('no agent listens on');
  });

  it('ends too if the socket dies while it serves', { timeout: 60_000 }, async () => {
    const other = await startAgent();
    const { app, socket } = await startContainer(other.directory);
    await other.app.stop(0);
    expect(await post(socket, 'GetKey', { path: 'db' })).toHaveProperty('key');
    await expect(app.ended).rejects.toThrow('no agent listens on');
  });

  it.for([
    [{ default: { core: { provisioning: { source: 'kms' } } } }, 'the keys are those of the boot flow'],
    [{ default: { core: { provisioning: { write_keys_file: true } } } }, 'the keys are those of the boot flow'],
    [{ default: { core: { agent_socket: 'a.sock' } }, internal: { address: 'unix:./a.sock' } }, 'must differ from'],
  ] as const)('refuses the settings %j', ([change, reason]) => {
    expect(() => containerConfig(agentDirectory(), change)).toThrow(reason);
  });
});

it('leaves Tappd, events, GPUs, logs and health to the other agent, and keeps challenges apart from its quotes', async () => {
  const requirements = { health_check: true };
  const compose = { manifest_version: '3', public_logs: true, public_sysinfo: true, requirements };
  const { directory } = await startAgent({ compose });
  const { socket, url, listeners } = await startContainer(directory);
  expect(listeners).toMatchObject({ internalV0: null, guestApi: null });
  expect(await post(socket, 'EmitEvent', { event: 'a', payload: '' })).toMatchObject({ code: 'UNSUPPORTED_PLATFORM' });
  expect((await post(socket, 'v1/AttestGpu', { nonce: '00'.repeat(32) }))['error']).toContain('sees no GPUs');
  expect((await call(null, `${url}/status.json`)).json).toMatchObject({ shows_logs: false, system: null });
  expect((await call(null, `${url}/prpc/v1/Health?json`)).json).toMatchObject({ healthy: false });

  const { quote, rtmr3 } = (await call(socket, 'http://localhost/GetQuote?report_data=01')).json;
  expect([Buffer.from(String(quote), 'base64').readUInt16LE(), rtmr3]).toEqual([4, expect.any(String)]);
  const ofVisitor = String((await call(null, `${url}/attestation?challenge=01`)).json['report_data']);
  const ofTappd = await post(directory.tappdSock, 'prpc/Tappd.TdxQuote?json', { report_data: '01' });
  expect([ofVisitor.length, typeof ofTappd['quote']]).toEqual([128, 'string']);
  expect(ofTappd['quote']).not.toContain(ofVisitor);
});
