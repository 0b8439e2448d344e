import { mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { createKmsApp, type KmsApp } from '../../../src/app/kms/kms.ts';
import { SMALLEST_KMS_CONFIG } from '../../../src/kms/config/kms-config.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { loadRootKeys } from '../../../src/kms/keys/load-root-keys.ts';
import { storedKeys } from '../../support/key-directory.ts';
import { clock, configOf, createWorkspace, type Workspace } from '../../support/development-kms.ts';
import { blocksOf } from '../../support/page.ts';
import { type KmsProcess, runKms } from '../../support/kms-process.ts';
import { type ChildOptions, Replica, type ReplicaOptions } from '../../support/kms/replica.ts';
import { portOf } from '../../support/recorded-kms.ts';
import { TlsClient } from '../../support/tls-client.ts';

const ONBOARD = { auth_api: { type: 'dev' }, onboard: { address: '127.0.0.1', port: 0 } };
const AUTO = { ...ONBOARD, onboard: { ...ONBOARD.onboard, auto_bootstrap_domain: 'localhost' } };
const OTHER_ROOT = `02${'ab'.repeat(32)}`;

const stops: (() => Promise<void>)[] = [];
afterEach(async () => {
  await Promise.all(stops.splice(0).map((stop) => stop()));
});

/** Starts a KMS in this process and collects its log. */
async function start(
  workspace: Workspace,
  core: Record<string, unknown>,
  keyDirectoryWaitMs = 1,
): Promise<{ app: KmsApp; lines: string[] }> {
  const lines: string[] = [];
  const note = (_fields: object, text: string): void => void lines.push(text);
  const app = createKmsApp(configOf(workspace, core), {
    clock,
    keyDirectoryWaitMs,
    log: { info: note, warn: note, error: note },
  });
  stops.push(() => app.stop(500));
  await app.start();
  return { app, lines };
}

function startProcess(workspace: Workspace, options: ReplicaOptions & ChildOptions): Promise<KmsProcess> {
  return new Replica({ ...options, workspace, endsWith: stops }).spawn(options);
}

/** The root public key of the KMS on `port`. */
async function rootOn(port: number): Promise<string> {
  const client = new TlsClient(port);
  const meta = (await client.call('GetMeta')).json();
  client.close();
  return String(meta['k256_pubkey']);
}

async function bootstrap(port: number): Promise<{ status: number; body: unknown }> {
  const answer = await fetch(`http://127.0.0.1:${port}/prpc/Onboard.Bootstrap?json`, {
    method: 'POST',
    body: '{"domain":"localhost"}',
  });
  return { status: answer.status, body: await answer.json() };
}

const storedRoot = async ({ keys }: Workspace): Promise<string> =>
  hex(loadRootKeys(await storedKeys(keys)).k256.publicKey);
const keyFiles = ({ keys }: Workspace): string[] => readdirSync(keys).filter((name) => name !== '.lock');

describe('a KMS with core.expected_root', () => {
  it('makes no new root when its volume is not mounted, and says which volume', async () => {
    const workspace = createWorkspace();
    await expect(start(workspace, { ...AUTO, expected_root: OTHER_ROOT })).rejects.toThrow(
      new RegExp(`core.expected_root names ${OTHER_ROOT}.*${workspace.keys}`),
    );
    expect(keyFiles(workspace)).toEqual([]);
  });

  it('says at start that its keys are missing, and refuses to be bootstrapped', async () => {
    const workspace = createWorkspace();
    const { app, lines } = await start(workspace, { ...ONBOARD, expected_root: [OTHER_ROOT] });
    expect(lines).toContainEqual(expect.stringMatching(/^no keys: core.expected_root names/));
    expect(await bootstrap(portOf(app))).toMatchObject({
      status: 400,
      body: { code: 'INVALID_ARGUMENT', error: expect.stringContaining('core.expected_root') },
    });
    expect(keyFiles(workspace)).toEqual([]);
  });

  it('starts on the keys of that root and on no others', async () => {
    const workspace = createWorkspace();
    const first = await start(workspace, AUTO);
    const root = await rootOn(portOf(first.app));
    expect(first.lines).toContainEqual(expect.stringMatching(`^made a new root, ${root}, in ${workspace.keys}: `));
    await first.app.stop(500);
    await expect(start(workspace, { ...AUTO, expected_root: OTHER_ROOT })).rejects.toMatchObject({
      code: 'ROOT_UNEXPECTED',
      message: expect.stringContaining(root),
    });
    const again = await start(workspace, { ...AUTO, expected_root: [OTHER_ROOT, `0x${root.toUpperCase()}`] });
    expect(await rootOn(portOf(again.app))).toBe(root);
  });
});

describe('a starting KMS', () => {
  it('says whose keys it has, who decides, how long its certificates are good and what has no effect', async () => {
    const workspace = createWorkspace();
    const url = 'https://operator:password@localhost:1/kms?token=secret';
    await (await start(workspace, AUTO)).app.stop(0);
    const { app, lines } = await start(workspace, {
      ...AUTO,
      insecure_skip_self_authorization: true,
      auth_api: { type: 'webhook', webhook: { url } },
      image: {},
      subject_postfix: '.dstack',
      pccs_url: 'https://pccs.example',
    });
    const text = lines.join('\n');
    const root = await storedRoot(workspace);
    expect(text).toContain('policy: webhook https://localhost:1/kms\n');
    expect(text).toMatch(
      new RegExp(
        `keys of root ${root}, in ${workspace.keys}; certificates end: root CA \\d{4}-\\d\\d-\\d\\d, temporary CA \\d{4}-\\d\\d-\\d\\d, RPC \\d{4}-\\d\\d-\\d\\d`,
      ),
    );
    expect(text).toContain('neither core.image.download_url nor .known_measurements is set');
    for (const key of ['core.pccs_url', 'core.subject_postfix']) expect(text).toContain(`without effect: ${key};`);
    expect(text).not.toMatch(/password|secret/);
    expect(app.life).toBe('serving');
  });
});

describe('dstack kms', () => {
  it('without a configuration explains what it needs, and serves nobody', async () => {
    const kms = await runKms([], mkdtempSync(join(tmpdir(), 'nothing-')));
    expect({ status: kms.status, port: kms.port }).toEqual({ status: 2, port: null });
    for (const said of ['--config', '/etc/kms/kms.toml', './kms.json', SMALLEST_KMS_CONFIG.trim()])
      expect(kms.text).toContain(said);
    const [shortest] = blocksOf('docs/reference/kms-configuration.md', 'The shortest production configuration');
    expect(SMALLEST_KMS_CONFIG).toBe(shortest?.text);
  });

  it('reads nothing from the working directory beside --config, and says which files it has read', async () => {
    const workspace = createWorkspace();
    writeFileSync(join(workspace.directory, 'kms.toml'), 'not TOML');
    const kms = await startProcess(workspace, { core: ONBOARD });
    expect(kms.log[0]).toMatchObject({ msg: expect.stringMatching(/^configuration: [^,]*config\.json$/) });
  });
});

describe('a key directory in use', () => {
  it('is refused to a second KMS, naming the first', async () => {
    const workspace = createWorkspace();
    const { app } = await start(workspace, AUTO);
    const second = start(workspace, AUTO);
    await expect(second).rejects.toMatchObject({
      code: 'STORE_LOCKED',
      message: expect.stringContaining(`${workspace.keys} is in use by process ${process.pid} on `),
    });
    await app.stop(500);
    await start(workspace, AUTO);
  });

  it('is waited for while the KMS before ends', async () => {
    const workspace = createWorkspace();
    const first = await start(workspace, AUTO);
    const root = await rootOn(portOf(first.app));
    const second = start(workspace, AUTO, 20_000);
    await new Promise((resolve) => setTimeout(resolve, 100));
    await first.app.stop(500);
    expect(await rootOn(portOf((await second).app))).toBe(root);
  });
});

describe('a KMS process on a full disk', () => {
  // The process may not write a single byte to any file.
  const before = 'ulimit -f 0';

  it('serves the keys it has', async () => {
    const workspace = createWorkspace();
    const { app } = await start(workspace, AUTO);
    const root = await rootOn(portOf(app));
    await app.stop(500);
    const kms = await startProcess(workspace, { core: AUTO, before });
    expect(kms.text).toBe('');
    expect(await rootOn(kms.port ?? 0)).toBe(root);
    const warning = kms.log.find(({ msg }) => msg.includes('served from memory'));
    expect(warning).toMatchObject({ file: 'rpc.crt', error: expect.stringContaining(workspace.keys) });
  });

  it('tells who bootstraps it what is wrong, and leaves nothing behind', async () => {
    const workspace = createWorkspace();
    const kms = await startProcess(workspace, { core: ONBOARD, before });
    expect(await bootstrap(kms.port ?? 0)).toMatchObject({
      status: 400,
      body: {
        code: 'INTERNAL_ERROR',
        error: expect.stringMatching(new RegExp(`^Failed to store keys: .*EFBIG.*${workspace.keys}`)),
      },
    });
    await kms.kill('SIGKILL');
    const next = await start(workspace, ONBOARD);
    expect(next.app.life).toBe('onboarding');
    expect(keyFiles(workspace)).toEqual([]);
  });
});
