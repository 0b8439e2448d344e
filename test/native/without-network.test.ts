import { createHash, X509Certificate } from 'node:crypto';
import { execFile, spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { DstackClient } from '../../sdk/typescript/src/index.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { DEVELOPMENT_ROOT_FILES, developmentRoots, writeDevelopmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateralGetter } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { bytes } from '../support/agent-fixture.ts';
import { type AgentDirectory, createAgentDirectory, SEED } from '../support/agent-directory.ts';
import { scratch } from '../support/native/addon.ts';
import { buildLibrary } from '../support/native/with-shim.ts';
import { portOf } from '../support/recorded-kms.ts';
import { clock, startAgent } from '../support/running-agent.ts';
import { startTestRelay, type TestRelay } from '../support/connect-relay.ts';
import { DSTACK } from '../support/bin/command.ts';
import { createRootedKms } from '../support/kms/first-root.ts';
import { NAMED_ROOTS } from '../support/kms/completed-config.ts';

// Enclaves have no network. Programs here run in a network namespace without any interface, not even loopback. What they
// reach, they reach through the relay: over a unix socket, or over vsock, which a library imitates.

// Six processes, each of which may start slowly on a busy machine.
vi.setConfig({ testTimeout: 60_000 });

const shim = buildLibrary('vsock-shim');
const seed = bytes(SEED);

interface Site {
  readonly url: string;
  /** Public key of the KMS root, hex. */
  readonly root: string;
  readonly relay: TestRelay;
}

/** A KMS that gives keys to everybody, and the relay beside it. */
async function startSite(): Promise<Site> {
  const folder = await scratch();
  writeFileSync(join(folder, 'seed'), SEED);
  const kms = createRootedKms(kmsConfig(folder), {
    roots: developmentRoots(seed),
    collateral: createDevelopmentCollateralGetter(createDevelopmentTdxPki(seed), clock),
  });
  onTestFinished(() => kms.stop(1000));
  await kms.start();
  const { publicKey } = new X509Certificate(readFileSync(join(folder, 'keys', 'root-ca.crt')));
  return {
    url: `https://localhost:${portOf(kms)}`,
    root: publicKey.export({ type: 'spki', format: 'der' }).toString('hex'),
    relay: await startTestRelay([`localhost:${portOf(kms)}`]),
  };
}

function kmsConfig(folder: string): Parameters<typeof createRootedKms>[0] {
  const listen = { address: '127.0.0.1', port: 0 };
  const core = {
    cert_dir: join(folder, 'keys'),
    onboard: { ...listen, auto_bootstrap_domain: 'localhost' },
    insecure_skip_self_authorization: true,
    image: { verify: false },
    auth_api: { type: 'dev' },
    attestation: NAMED_ROOTS,
    evidence: { source: 'development', seed_file: join(folder, 'seed') },
  };
  return parseKmsConfig({ rpc: listen, core }, 'test');
}

/** The key of an application in an ordinary confidential machine, and the id of that application. */
async function inVirtualMachine({ url, root }: Site): Promise<{ readonly key: string; readonly appId: string }> {
  const compose = { key_provider: 'kms', key_provider_id: root };
  const { directory } = await startAgent({ kmsUrls: [url], withKeys: false, compose }, trust());
  const hash = createHash('sha256').update(readFileSync(join(directory.path, 'app-compose.json')));
  return { key: await walletOf(directory), appId: hash.digest('hex').slice(0, 40) };
}

function trust(more: Record<string, unknown> = {}): Record<string, unknown> {
  const folder = createAgentDirectory();
  onTestFinished(() => folder.remove());
  writeDevelopmentRoots(folder.path, seed);
  const roots = Object.entries(DEVELOPMENT_ROOT_FILES).map(([key, file]) => [key, join(folder.path, file)]);
  return {
    default: {
      core: { insecure_allow_external_trust_anchors: true, root_ca: Object.fromEntries(roots) as unknown, ...more },
    },
  };
}

async function walletOf({ dstackSock }: Pick<AgentDirectory, 'dstackSock'>): Promise<string> {
  return Buffer.from((await new DstackClient(dstackSock).getKey('wallet')).key).toString('hex');
}

/** Arguments of unshare(1) for a network namespace of its own, which has no interface that is up. */
const NO_NETWORK = ['--net', ...(process.getuid?.() === 0 ? [] : ['--map-root-user']), process.execPath];

/** Both ways to a relay, with the environment in which a program finds it. */
async function ways({ url, relay }: Site): Promise<readonly (readonly [string, NodeJS.ProcessEnv])[]> {
  const parent = await relayOnVsock(new URL(url).host);
  return [
    [`unix:${relay.path}`, process.env],
    ['vsock://3:3128', { ...process.env, LD_PRELOAD: shim(), SHIM_VSOCK: parent }],
  ];
}

/** The relay as a parent instance runs it. Returns the unix socket that stands for its vsock port. */
async function relayOnVsock(destination: string): Promise<string> {
  const folder = await scratch();
  const env = { ...process.env, LD_PRELOAD: shim(), SHIM_LISTEN: folder };
  const relay = spawn(process.execPath, [DSTACK, 'relay', '--allow', destination], { env, stdio: 'ignore' });
  onTestFinished(() => void relay.kill('SIGKILL'));
  const port = join(folder, `${0xffff_ffff}:3128`);
  await expect.poll(() => existsSync(port), { timeout: 15_000 }).toBe(true);
  return port;
}

test('a program without a network gets the key that the application has in a virtual machine', async () => {
  const site = await startSite();
  const { key, appId } = await inVirtualMachine(site);
  const program = fileURLToPath(new URL('../support/native/key-from-kms.mjs', import.meta.url));
  for (const [proxy, env] of await ways(site)) {
    const args = [...NO_NETWORK, program, site.url, site.root, SEED, appId];
    const { stdout } = await promisify(execFile)('unshare', args, { env: { ...env, HTTPS_PROXY: proxy } });
    expect(stdout, proxy).toBe(key);
  }
});

test('so does a guest agent, which needs no file but its configuration', async () => {
  const site = await startSite();
  const { key, appId } = await inVirtualMachine(site);
  for (const [proxy, env] of await ways(site)) {
    const directory = createAgentDirectory({ withKeys: false });
    onTestFinished(() => directory.remove());
    const folder = join(directory.path, 'run', 'dstack');
    const missing = { compose_file: '/none', sys_config_file: '/none', keys_file: join(folder, 'keys.json') };
    const provisioning = { kms_urls: [site.url], key_provider_id: site.root, app_id: appId };
    const simulator = { machine: 'nitro-enclave' };
    const config = directory.configFile({
      ...trust({ ...missing, proxy, provisioning, simulator }),
      internal: { address: `unix:${folder}/dstack.sock` },
      external: { address: '0.0.0.0', port: 0 },
    });
    const agent = spawn('unshare', [...NO_NETWORK, DSTACK, 'agent', '--config', config], { env, stdio: 'ignore' });
    onTestFinished(() => void agent.kill('SIGKILL'));
    const dstackSock = join(folder, 'dstack.sock');
    await expect.poll(() => new DstackClient(dstackSock).isReachable(), { timeout: 15_000 }).toBe(true);
    expect(await walletOf({ dstackSock }), proxy).toBe(key);
    expect(existsSync(missing.keys_file)).toBe(false);
  }
});
