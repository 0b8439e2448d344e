import {
  chmodSync,
  chownSync,
  existsSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { afterEach, describe, expect, it } from 'vitest';
import { choosePlatform } from '../../../src/app/agent/choose-platform.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { createAttestationVerifier } from '../../../src/attestation/evidence/attestation-verifier.ts';
import { formatRuntimeLogLine } from '../../../src/attestation/event-log/runtime-log.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { parseAppCompose } from '../../../src/guest-agent/app-compose.ts';
import { developmentRoots } from '../../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../src/simulator/tdx/tdx-pki.ts';
import { bytes, fixtureFile, hex } from '../../support/agent-fixture.ts';
import { ROOT_KEY, ROOT_PEM, startTestKms, type TestKms } from '../../support/test-kms.ts';
import {
  type AgentDirectory,
  createAgentDirectory,
  type DirectoryOptions,
  SEED,
} from '../../support/agent-directory.ts';

const PIN = hex(ROOT_KEY.spki);
const PINNED = { key_provider: 'kms', key_provider_id: PIN };
const FORGED_KEY = 'ee'.repeat(32);

const clock = (): number => Date.now() / 1000;
const verifier = createAttestationVerifier({
  roots: developmentRoots(bytes(SEED)),
  collateral: {
    getCollateral: async () =>
      createDevelopmentCollateral(createDevelopmentTdxPki(bytes(SEED)), { now: Math.floor(clock()) }),
  },
  clock,
});

const cleanups: (() => Promise<void> | void)[] = [];
afterEach(async () => {
  for (const clean of cleanups.splice(0).toReversed()) await clean();
});

function directoryOf(options: DirectoryOptions): AgentDirectory {
  const directory = createAgentDirectory(options);
  cleanups.push(() => directory.remove());
  return directory;
}

async function startKms(): Promise<TestKms> {
  const { core } = directoryOf({}).config();
  const { evidence } = await choosePlatform({
    core,
    compose: parseAppCompose(readFileSync(core.composeFile)),
    vmConfig: '{}',
    mrConfig: '',
    clock,
    environment: {},
  });
  const kms = await startTestKms({ evidence });
  cleanups.push(() => kms.stop());
  return kms;
}

interface Started {
  readonly warnings: readonly string[];
  /** The key the applications got. */
  readonly key: unknown;
}

async function start(
  directory: AgentDirectory,
  provisioning: Record<string, unknown> = {},
  core: Record<string, unknown> = {},
): Promise<Started> {
  const warnings: string[] = [];
  const log = { ...SILENT, warn: (_: object, message: string) => void warnings.push(message) };
  const app = createGuestAgentApp(directory.config({ default: { core: { ...core, provisioning } } }), {
    verifier,
    log,
    runtimeEventLog: join(directory.path, 'runtime_events.log'),
  });
  cleanups.push(() => app.stop(1000));
  await app.start();
  const dispatcher = new Agent({ connect: { socketPath: directory.dstackSock } });
  const answer = await request('http://localhost/GetKey?path=a', { dispatcher });
  const { key } = (await answer.body.json()) as Record<string, unknown>;
  await dispatcher.close();
  return { warnings, key };
}

/** Writes the keys file that a host could forge if it knows the pin: everything in it is public or made by the host. */
function forgeKeysFile({ keysFile }: AgentDirectory): void {
  const recorded = JSON.parse(fixtureFile('appkeys.json').toString()) as Record<string, unknown>;
  const provider = { Kms: { url: 'https://localhost:1/prpc', pubkey: PIN, tmp_ca_key: '', tmp_ca_cert: '' } };
  writeFileSync(
    keysFile,
    JSON.stringify({ ...recorded, k256_key: FORGED_KEY, ca_cert: ROOT_PEM, key_provider: provider }),
    { mode: 0o600 },
  );
}

const refused = (code: string, text: string): unknown =>
  expect.objectContaining({ name: 'ConfigError', code, message: expect.stringContaining(text) });

it.each([
  ['tdx-seal', 'TdxSeal'],
  ['future-seal', 'FutureSeal'],
])('serves the keys of the provider %s, and asks no KMS', async (name, tag) => {
  const kms = await startKms();
  const directory = directoryOf({ kmsUrls: [kms.url], compose: { key_provider: name, kms_enabled: true } });
  writeFileSync(directory.keysFile, fixtureFile('appkeys.json').toString().replace('"None"', `"${tag}"`));
  const { key } = await start(directory);
  expect([key, kms.calls]).toEqual([(await start(directoryOf({}))).key, []]);
  expect(key).toMatch(/^[0-9a-f]{64}$/);
});

describe('a host that names a KMS of its own', () => {
  it('does not choose the keys: without a pin none are taken, and the error says where the pin goes', async () => {
    const kms = await startKms();
    const directory = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms' } });
    await expect(start(directory)).rejects.toEqual(refused('CONFIG_INVALID', 'key_provider_id of the compose file'));
    expect(kms.calls).toEqual([]);
  });

  it('is obeyed only by an agent that is told to, which warns at each start', async () => {
    const kms = await startKms();
    const directory = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms' } });
    const { warnings } = await start(directory, { insecure_allow_unpinned_kms: true });
    expect(warnings).toContainEqual(expect.stringContaining('no KMS is pinned'));
  });

  it('finds the pin of the compose file and that of the configuration in force', async () => {
    const kms = await startKms();
    const pinned = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms' } });
    expect((await start(pinned, { key_provider_id: PIN })).warnings).not.toContainEqual(
      expect.stringContaining('pinned'),
    );
    const other = { key_provider: 'kms', key_provider_id: '3059' };
    await expect(
      start(directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: other }), { key_provider_id: PIN }),
    ).rejects.toEqual(refused('CONFIG_INVALID', 'are different'));
  });
});

it('a compose file put in place of the measured one chooses nothing', async () => {
  const kms = await startKms();
  const directory = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: PINNED });
  const measure = (compose: Uint8Array): void =>
    writeFileSync(
      join(directory.path, 'runtime_events.log'),
      formatRuntimeLogLine({ event: 'compose-hash', payload: sha256(compose), version: 1 }),
    );
  measure(Buffer.from('another'));
  await expect(start(directory)).rejects.toEqual(
    refused('CONFIG_INVALID', 'is not the compose file this machine was measured with'),
  );
  measure(readFileSync(directory.config().core.composeFile));
  expect((await start(directory)).key).toMatch(/^[0-9a-f]{64}$/);
});

describe('a keys file somebody planted', () => {
  it('is not looked at where a KMS is pinned', async () => {
    const kms = await startKms();
    const directory = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: PINNED });
    const { key } = await start(directory);
    const again = directoryOf({ kmsUrls: [kms.url], withKeys: false, compose: PINNED });
    forgeKeysFile(again);
    expect((await start(again)).key).toBe(key);
  });

  it('is not looked at either when the host names no KMS', async () => {
    const directory = directoryOf({ kmsUrls: [], withKeys: false, compose: PINNED });
    forgeKeysFile(directory);
    await expect(start(directory)).rejects.toEqual(refused('CONFIG_INVALID', 'No KMS URLs'));
  });

  it('of another provider than the measured one is refused', async () => {
    await expect(start(directoryOf({ compose: { key_provider: 'tpm' } }))).rejects.toEqual(
      refused('CONFIG_INVALID', 'key_provider of the compose file is "tpm"'),
    );
    await expect(start(directoryOf({ compose: { local_key_provider_enabled: true } }))).rejects.toEqual(
      refused('CONFIG_INVALID', 'key_provider of the compose file is "local"'),
    );
  });
});

describe('the keys file of a boot flow', () => {
  it('serves while the KMS is away, on a machine that flow prepared', async () => {
    const directory = directoryOf({ kmsUrls: ['https://localhost:1'], withKeys: false, compose: PINNED });
    forgeKeysFile(directory);
    writeFileSync(
      join(directory.path, 'runtime_events.log'),
      '{"event":"key-provider","payload":""}\n{"event":"storage-fs","payload":"emZz"}\n',
    );
    expect((await start(directory)).key).toMatch(/^[0-9a-f]{64}$/);
  });

  it('that names another root than the pinned one is refused', async () => {
    const directory = directoryOf({ withKeys: false, compose: { ...PINNED, key_provider_id: '3059' } });
    forgeKeysFile(directory);
    writeFileSync(join(directory.path, 'runtime_events.log'), '{"event":"storage-fs","payload":"emZz"}\n');
    await expect(start(directory)).rejects.toEqual(refused('CONFIG_INVALID', 'Unexpected key provider id'));
  });

  it('that others can read is closed to them, with a warning', async () => {
    const directory = directoryOf({});
    chmodSync(directory.keysFile, 0o644);
    const { warnings } = await start(directory);
    expect(warnings).toContainEqual(expect.stringContaining('other users could read'));
    expect(statSync(directory.keysFile).mode & 0o777).toBe(0o600);
  });

  it.each<[string, (path: string) => void, string]>([
    ['others can write', (path) => chmodSync(path, 0o660), 'must be 0600'],
    ['is a link', (path) => (renameSync(path, `${path}.real`), symlinkSync(`${path}.real`, path)), 'cannot read'],
  ])('that %s is refused', async (_what, change, text) => {
    const directory = directoryOf({});
    change(directory.keysFile);
    await expect(start(directory)).rejects.toEqual(refused('CONFIG_UNREADABLE', text));
    expect(existsSync(directory.dstackSock)).toBe(false);
  });

  it('of another user is refused', async () => {
    const directory = directoryOf({});
    // Only root can change a file's owner; other users test with a file of root's.
    const isRoot = process.geteuid?.() === 0;
    if (isRoot) chownSync(directory.keysFile, 1, 1);
    await expect(start(directory, {}, isRoot ? {} : { keys_file: '/etc/passwd' })).rejects.toEqual(
      refused('CONFIG_UNREADABLE', 'belongs to user'),
    );
  });

  it('is all there is without a KMS: the configuration cannot ask one', async () => {
    await expect(start(directoryOf({}), { source: 'kms' })).rejects.toEqual(
      refused('CONFIG_INVALID', 'key_provider of the compose file is "none"'),
    );
  });
});
