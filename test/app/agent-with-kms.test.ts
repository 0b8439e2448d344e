import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { connect, createServer } from 'node:tls';
import { Agent, request } from 'undici';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { choosePlatform } from '../../src/app/agent/choose-platform.ts';
import { createGuestAgentApp, type GuestAgentApp } from '../../src/app/agent/guest-agent.ts';
import type { KmsApp } from '../../src/app/kms/kms.ts';
import type { AgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { parseAppCompose } from '../../src/guest-agent/app-compose.ts';
import { developmentRootFiles, developmentRoots } from '../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { bytes } from '../support/agent-fixture.ts';
import { type AgentDirectory, createAgentDirectory, SEED } from '../support/agent-directory.ts';
import { portOf } from '../support/recorded-kms.ts';
import { createRootedKms } from '../support/kms/first-root.ts';
import { NAMED_ROOTS } from '../support/kms/completed-config.ts';

interface Instance {
  readonly files: AgentDirectory;
  readonly app: GuestAgentApp;
}

const directory = mkdtempSync(join(tmpdir(), 'kms-'));
const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(bytes(SEED)), {
  now: Math.floor(Date.now() / 1000),
});
let kms: KmsApp;
const instances: Instance[] = [];

/** A KMS process with its own keys, on a development machine of the same vendor; its policy allows everybody. */
async function startKms(keys = 'keys'): Promise<KmsApp> {
  writeFileSync(join(directory, 'seed'), SEED);
  const listen = { address: '127.0.0.1', port: 0 };
  const config = parseKmsConfig(
    {
      rpc: listen,
      core: {
        cert_dir: join(directory, keys),
        onboard: { ...listen, auto_bootstrap_domain: 'localhost' },
        insecure_skip_self_authorization: true,
        image: { verify: false },
        auth_api: { type: 'dev' },
        attestation: NAMED_ROOTS,
        evidence: { source: 'development', seed_file: join(directory, 'seed') },
      },
    },
    'test',
  );
  const app = createRootedKms(config, {
    roots: developmentRoots(bytes(SEED)),
    collateral: { getCollateral: async () => collateral },
  });
  await app.start();
  return app;
}

/** The pin of this KMS, hex, as an operator configures it. */
function rootOfKms(): string {
  const { publicKey } = new X509Certificate(readFileSync(join(directory, 'keys', 'root-ca.crt')));
  return publicKey.export({ type: 'spki', format: 'der' }).toString('hex');
}

/** An operator's configuration of an agent: root certificates in files, keys from the KMS. */
function configured(
  name: string,
  machine: 'tdx' | 'nitro-enclave' = 'tdx',
  provisioning: Record<string, unknown> = {},
): { readonly files: AgentDirectory; readonly config: AgentConfig } {
  const files = createAgentDirectory({
    kmsUrls: [`https://localhost:${portOf(kms)}`],
    withKeys: false,
    compose: { name, key_provider: 'kms', key_provider_id: rootOfKms() },
  });
  const roots = developmentRootFiles(bytes(SEED));
  for (const [file, pem] of Object.entries(roots)) writeFileSync(join(files.path, file), pem);
  const core = {
    simulator: { machine },
    provisioning,
    insecure_allow_external_trust_anchors: true,
    root_ca: { tdx: join(files.path, 'tdx-root.pem'), aws_nitro_enclave: join(files.path, 'nitro-enclave-root.pem') },
  };
  return { files, config: files.config({ default: { core } }) };
}

async function startInstance(...wanted: Parameters<typeof configured>): Promise<Instance> {
  const { files, config } = configured(...wanted);
  return started(files, createGuestAgentApp(config));
}

async function started(files: AgentDirectory, app: GuestAgentApp): Promise<Instance> {
  await app.start();
  const instance = { files, app };
  instances.push(instance);
  return instance;
}

async function call({ files }: Instance, method: string, body: unknown): Promise<Record<string, unknown>> {
  const dispatcher = new Agent({ connect: { socketPath: files.dstackSock } });
  const answer = await request(`http://localhost/${method}?json`, {
    dispatcher,
    method: 'POST',
    body: JSON.stringify(body),
  });
  const json = (await answer.body.json()) as Record<string, unknown>;
  await dispatcher.close();
  return json;
}

/** The certificate that a TLS client receives from a server with this key and chain. */
async function shown(key: string, chain: readonly string[]): Promise<Buffer> {
  const server = createServer({ key, cert: chain.join('') }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect({
    host: 'localhost',
    servername: 'a.example',
    port: (server.address() as AddressInfo).port,
    ca: chain.at(-1),
  });
  await once(socket, 'secureConnect');
  const { raw } = socket.getPeerCertificate();
  socket.destroy();
  server.close();
  return raw;
}

beforeAll(async () => {
  kms = await startKms();
});

afterAll(async () => {
  for (const { app, files } of instances) {
    await app.stop(1000);
    files.remove();
  }
  await kms.stop(1000);
  rmSync(directory, { recursive: true });
});

describe('agents and their KMS, both attested', () => {
  it('give the same key to two instances of one application, another to another application', async () => {
    const [one, two, other] = [await startInstance('app'), await startInstance('app'), await startInstance('other')];
    const key = async (instance: Instance): Promise<unknown> =>
      (await call(instance, 'GetKey', { path: 'wallet' }))['key'];
    const first = await key(one);
    expect(first).toMatch(/^[0-9a-f]{64}$/);
    expect(await key(two)).toBe(first);
    expect(await key(other)).not.toBe(first);
  });

  it('make certificates that chain from the application to the KMS root', async () => {
    const instance = await startInstance('tls');
    const { certificate_chain: chain } = await call(instance, 'GetTlsKey', {
      subject: 'a.example',
      alt_names: ['a.example'],
      usage_ra_tls: true,
      usage_server_auth: true,
    });
    const [leaf, appCa, root] = (chain as string[]).map((pem) => new X509Certificate(pem));
    if (leaf === undefined || appCa === undefined || root === undefined) throw new Error('three certificates expected');
    expect([leaf.verify(appCa.publicKey), appCa.verify(root.publicKey), root.verify(root.publicKey)]).toEqual([
      true,
      true,
      true,
    ]);
    expect(leaf.subject).toBe('CN=a.example');
  });

  it('bind their sessions where configured, on each platform', async () => {
    const key = async (which: Instance): Promise<unknown> => (await call(which, 'GetKey', { path: 'wallet' }))['key'];
    const plain = await key(await startInstance('app'));
    for (const machine of ['tdx', 'nitro-enclave'] as const) {
      const bound = await startInstance('app', machine, { bind_session: true });
      expect(await key(bound), machine).toBe(plain);
      expect(
        (await call(bound, 'GetTlsKey', { subject: 'a.example', usage_ra_tls: true, usage_server_auth: true }))[
          'certificate_chain'
        ],
      ).toHaveLength(3);
    }
  });

  it('go on when a KMS is gone, if there is another with the same keys', async () => {
    cpSync(join(directory, 'keys'), join(directory, 'copied-keys'), {
      recursive: true,
      filter: (path) => !/audit|\.sock|\.lock/.test(basename(path)),
    });
    const first = await startKms('copied-keys');
    const provisioning = { kms_urls: [first, kms].map((one) => `https://localhost:${portOf(one)}`) };
    const instance = await startInstance('app', 'tdx', provisioning);
    const key = (await call(instance, 'GetKey', { path: 'wallet' }))['key'];
    const certificates = async (): Promise<unknown[]> => {
      const chains: unknown[] = [];
      while (chains.length < 10) chains.push((await call(instance, 'GetTlsKey', {}))['certificate_chain']);
      return chains;
    };
    const busy = [certificates(), certificates(), certificates()];
    await first.stop(0);
    for (const chain of (await Promise.all([...busy, certificates()])).flat()) expect(chain).toHaveLength(3);
    const later = await startInstance('app', 'tdx', provisioning);
    expect((await call(later, 'GetKey', { path: 'wallet' }))['key']).toBe(key);
  });

  it('let an application measure no more than certificates hold, so that they can be shown and the agent starts again', async () => {
    const { files, config } = configured('measures much');
    const { core } = config;
    const machine = await choosePlatform({
      core,
      compose: parseAppCompose(readFileSync(core.composeFile)),
      vmConfig: '',
      mrConfig: '',
      clock: () => Date.now() / 1000,
      environment: {},
    });
    const overrides = { platform: machine, proofKeyFile: join(files.path, 'proof-key.json') };
    const first = await started(files, createGuestAgentApp(config, overrides));
    const { key } = await call(first, 'GetKey', { path: 'wallet' });
    expect(await call(first, 'EmitEvent', { event: 'long', payload: 'ff'.repeat(60 * 1024) })).toMatchObject({
      code: 'INVALID_ARGUMENT',
      error: expect.stringContaining('payload'),
    });
    // The answer for a measured event is null.
    let refused: Record<string, unknown> | null = null;
    while (refused === null) refused = await call(first, 'EmitEvent', { event: 'log', payload: 'ff'.repeat(1024) });
    expect(refused).toMatchObject({ code: 'RESOURCE_EXHAUSTED', error: expect.stringContaining('at most 32768') });

    const made = await call(first, 'GetTlsKey', {
      subject: 'a.example',
      alt_names: ['a.example'],
      usage_ra_tls: true,
      usage_server_auth: true,
    });
    const chain = made['certificate_chain'] as string[];
    expect(await shown(String(made['key']), chain)).toEqual(new X509Certificate(chain[0] ?? '').raw);
    await first.app.stop(1000);
    const again = await started(files, createGuestAgentApp(config, overrides));
    expect((await call(again, 'GetKey', { path: 'wallet' }))['key']).toBe(key);
  });

  it('gives an enclave the keys of its application too', async () => {
    const enclave = await startInstance('app', 'nitro-enclave');
    const instance = await startInstance('app');
    const key = async (which: Instance): Promise<unknown> => (await call(which, 'GetKey', { path: 'wallet' }))['key'];
    expect(await key(enclave)).toBe(await key(instance));
  });
});
