// Follows each command that `doctor`, `kms check` and `config check` advise, as it is printed.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import { parseAst } from 'vitest/node';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { bootInfo } from '../../src/attestation/evidence/boot-info.ts';
import { checkConfig } from '../../src/cli/config/check.ts';
import { checkKms } from '../../src/cli/kms/check/command.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { withRemedies } from '../../src/cli/remedies.ts';
import { createDevelopmentCollateral } from '../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../src/simulator/tdx/tdx-pki.ts';
import { everyPlatform, machineNamed } from '../support/any-platform.ts';
import { pccsOf } from '../support/attestation/tdx-hosts.ts';
import { DSTACK } from '../support/bin/command.ts';
import { CLOSED, doctor, site, vendors } from '../support/cli/doctor.ts';
import { configOf, createWorkspace, NOW, SEED, testApp, type Workspace } from '../support/development-kms.ts';
import { keyFor } from '../support/endings/vendors.ts';
import { temporaryFolder } from '../support/images/small-image.ts';
import { verified } from '../support/kms/callers.ts';
import { Replica } from '../support/kms/replica.ts';
import { stopAll } from '../support/kms/replicas.ts';
import { root } from '../support/packed-package.ts';
import { portOf } from '../support/recorded-kms.ts';
import { requireProgram } from '../support/require-program.ts';
import { runShown } from '../support/shown-command.ts';
import { COLLATERAL_WITHOUT_AMD_LISTS } from '../support/verifier/verdicts.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

afterEach(stopAll);

/** Where the texts of the three commands are written. */
const SOURCES = [
  'src/cli/{doctor,config,kms/check}/!(definition).ts',
  'src/cli/remedies.ts',
  'src/{kms,guest-agent,verifier,daemon}/config/*.ts',
  'src/policy-service/database/*.ts',
  'src/verifier/collateral/*.ts',
];
/** In those files, but no advice of these commands. */
const NOT_ADVISED = ['init', 'env seal', 'policy', 'policy history', 'policy import', 'kms epochs'];
/** Remedies of diagnostics that no test takes from their text. */
const NOT_FOLLOWED = ['fleet rotate', 'kms acknowledge', 'kms handover'];
/** In test/cli/fleet/restored-*, test/app/kms/{chain,compared-replicas} and test/web/onboard-page. */
const FOLLOWED_ELSEWHERE = ['fleet status', 'chain register', 'kms backup', 'verify', 'kms restore'];
const APP = testApp('remedied');
const followed = new Set<string>();

/** Takes a command out of a text. */
type Advised = (text: string | null | undefined, command: string) => string;

/** A test that must take each of these commands from what was printed. */
function follows(commands: readonly string[], when: string, test: (advised: Advised) => Promise<void>): void {
  commands.forEach((command) => followed.add(command));
  it(`${commands.join(', ')}: ${when}`, { timeout: 120_000 }, async (context) => {
    if (commands.some((command) => command.startsWith('openssl'))) requireProgram(context, 'openssl');
    const taken = new Set<string>();
    await test((sent, command) => {
      const text = withRemedies(sent ?? '');
      expect(text).toContain(`\`${command}`);
      taken.add(command);
      return text.split('`').find((part) => part.startsWith(command)) ?? '';
    });
    expect(taken).toEqual(new Set(commands));
  });
}

function configFile({ directory, core }: Workspace, more: object = {}): string {
  const path = join(directory, "the operator's kms.json");
  writeFileSync(path, JSON.stringify({ core: { ...core, ...more } }));
  return path;
}

const checked = async (...config: Parameters<typeof configFile>): Promise<string> =>
  (await checkKms(configFile(...config), {})).text.join('\n');

/** Returns what the command printed. */
async function succeeds(command: string, cwd = temporaryFolder()): Promise<string> {
  const output = await runShown(command, cwd);
  expect(output).toMatch(/^0 /);
  return output.slice(2).trim();
}

/** The strings in a syntax tree. */
function textsIn(node: unknown): string[] {
  if (typeof node !== 'object' || node === null) return [];
  return Object.entries(node).flatMap(([key, value]) =>
    typeof value === 'string' && (key === 'value' || key === 'cooked') ? [value] : textsIn(value),
  );
}

it('every command that the checks can print is followed here', () => {
  const printed = globSync(SOURCES, { cwd: root, exclude: ['**/*.d.ts'] })
    .flatMap((path) => textsIn(parseAst(readFileSync(join(root, 'dist', path.replace(/ts$/, 'js')), 'utf8'))))
    .flatMap((text) => text.match(/(?<=`)[a-z][\w-]*(?: [a-z][a-z_]*)*(?=[ `]|$)/g) ?? []);
  const others = [...FOLLOWED_ELSEWHERE, ...NOT_ADVISED, ...NOT_FOLLOWED].map((command) => `dstack ${command}`);
  expect(new Set(printed)).toEqual(new Set([...followed, ...others]));
});

for (const place of ['a damaged file', 'an empty folder'])
  follows(['dstack quote', 'dstack collateral fetch'], `collateral is ${place}`, async (advised) => {
    const { config, at, write, startAgent } = await site();
    await startAgent();
    const collateral = at(place);
    if (place.endsWith('file')) write(place, 'nothing');
    else mkdirSync(collateral);
    const { mend } = await doctor({ config, collateral });
    await succeeds(advised(mend?.remedy, 'dstack quote'), at('.'));
    await succeeds(`${advised(mend?.remedy, 'dstack collateral fetch')} --pccs ${await vendors(NOW)}`, at('.'));
    if (place.endsWith('file')) renameSync(at('renewed.json'), collateral);
    expect(await doctor({ config, collateral })).toMatchObject({ status: 0, statuses: { collateral: 'ok' } });
  });

follows(['dstack config check agent'], "the agent's file has a mistake", async (advised) => {
  const { directory, at, write } = await site();
  const config = write('my agent.json', '{"default":{"core":{"platfrom":"tdx"}}}');
  const { mend } = await doctor({ config, endpoint: directory.dstackSock, collateral: at('collateral.json') });
  expect(await runShown(advised(mend?.remedy, 'dstack config check agent'), at('.'))).toMatch(/^1 .*platfrom/s);
});

follows(['dstack doctor', 'dstack kms check'], '`config check` has left things out', async (advised) => {
  const { config, startAgent } = await site();
  await startAgent();
  const ofAgent = (await checkConfig('agent', config, {})).text.join('\n');
  expect(await succeeds(advised(ofAgent, 'dstack doctor'))).toMatch(/ok +KMS/);
  const ofKms = (await checkConfig('kms', configFile(createWorkspace()), {})).text.join('\n');
  expect(await runShown(advised(ofKms, 'dstack kms check'), temporaryFolder())).toMatch(/failed +policy/);
});

follows(['dstack kms status'], 'the policy refuses the KMS itself', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), osImages: [] });
  kms.core['insecure_skip_self_authorization'] = false;
  await kms.start();
  expect(await checked(kms.workspace, kms.core)).toMatch(/failed +self-authorization/);
  const { config } = await site({ kmsUrls: [kms.url], compose: { key_provider_id: '' } });
  const row = (await doctor({ config })).checks.at(-1);
  expect(row?.says).toContain('KMS is not allowed');
  const command = advised(row?.remedy, 'dstack kms status').replace(/<.*>/, `"${configFile(kms.workspace)}"`);
  expect(await runShown(command, temporaryFolder())).toContain('does not allow this KMS');
});

follows(['dstack kms refused'], 'the policy does not know the application', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  const { config, startAgent } = await site(
    { kmsUrls: [kms.url], compose: { key_provider_id: '' } },
    { provisioning: { insecure_allow_unpinned_kms: true } },
  );
  await startAgent();
  const command = advised((await doctor({ config })).mend?.remedy, 'dstack kms refused');
  expect(await succeeds(command.replace(/<.*>/, `"${configFile(kms.workspace)}"`))).toContain('composeHashes');
});

follows(['dstack policy allow'], 'an entry omits the platform on which it was served', async (advised) => {
  const machine = machineNamed('nitro-tpm', APP);
  const { appId, composeHash, osImageHash } = bootInfo(await verified(machine), { view: 'runtime' });
  const policyWith = (more: object): string => {
    const entry = { composeHashes: [composeHash], allowAnyDevice: true, ...more };
    return JSON.stringify({ osImages: [osImageHash], apps: { [appId]: entry } });
  };
  const kms = new Replica();
  kms.core = everyPlatform(kms.workspace);
  kms.policy = policyWith({ platforms: ['nitro-tpm'] });
  await kms.start();
  const key = await keyFor(kms, machine);

  kms.policy = policyWith({});
  await kms.start();
  await expect(keyFor(kms, machine)).rejects.toThrow('is not allowed by this policy entry');
  await succeeds(advised(await checked(kms.workspace, kms.core), 'dstack policy allow'));
  await kms.start();
  expect(await keyFor(kms, machine)).toBe(key);
});

follows(['dstack kms check'], "a KMS lacks AMD's revocation list", async (advised) => {
  const workspace = createWorkspace();
  writeFileSync(join(workspace.directory, 'collateral.json'), COLLATERAL_WITHOUT_AMD_LISTS);
  const strict = { ...everyPlatform(workspace), auth_api: { type: 'dev' } };
  const kms = createKmsApp(configOf(workspace, strict));
  onTestFinished(() => kms.stop(0));
  await kms.start();
  const { config, startAgent } = await site(
    { kmsUrls: [`https://localhost:${portOf(kms)}`], compose: { key_provider_id: '' } },
    { provisioning: { insecure_allow_unpinned_kms: true }, simulator: { machine: 'sev-snp' } },
  );
  await startAgent();
  const file = `"${configFile(workspace, strict)}"`;
  const command = advised((await doctor({ config })).mend?.remedy, 'dstack kms check').replace(/<.*>/, file);
  expect(await runShown(command, temporaryFolder())).toMatch(/^1 .*failed +collateral .*amd_kds/s);
  expect(await succeeds(`dstack kms status --config ${file}`)).toMatch(/warning +collateral .*amd_kds/);
});

follows(
  ['dstack dev', 'dstack doctor'],
  'no agent runs, and later the development system is killed',
  async (advised) => {
    const env = { HOME: temporaryFolder(), DSTACK_DEV_DIR: '', DSTACK_SIMULATOR_ENDPOINT: '' };
    const start = async (command: string): Promise<() => Promise<void>> => {
      const script = `dstack() { exec "$NODE" "$DSTACK" "$@"; }; ${command} --kms-port 0 --agent-port 0 2>&1`;
      const child = spawn('bash', ['-c', script], { env: { ...process.env, ...env, NODE: process.execPath, DSTACK } });
      const ended = once(child, 'exit');
      const kill = async (): Promise<void> => void (child.kill('SIGKILL'), await ended);
      onTestFinished(kill);
      let output = '';
      child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
      await expect.poll(() => output, { timeout: 60_000 }).toMatch(/^ready$/m);
      return kill;
    };
    const { mend } = await doctor({ endpoint: join(env.HOME, 'none.sock'), collateral: join(env.HOME, 'none') });
    const examine = (): Promise<string> => runShown(advised(mend?.remedy, 'dstack doctor'), env.HOME, env);
    const kill = await start(advised(mend?.remedy, 'dstack dev'));
    expect(await examine()).toMatch(/^0 /);
    const astray = await runShown('dstack doctor --dev --endpoint "$HOME/none.sock"', env.HOME, env);
    expect(astray).not.toContain('Start');
    expect(await runShown(advised(astray.split('Mend first')[1], 'dstack doctor'), env.HOME, env)).toMatch(/^0 /);
    await kill();
    await start(advised((await examine()).split('Mend first')[1], 'dstack dev'));
    expect(await examine()).toMatch(/^0 /);
  },
);

/** Follows the remedy for the key directory. @param prepare does what the remedy asks besides */
async function mendKeys(kms: Replica, prepare: (text: string) => string): Promise<void> {
  await succeeds(prepare(await checked(kms.workspace, kms.core)));
  expect(await kms.check()).toBe('ok has root keys');
}

follows(['dstack kms epochs rollback'], 'the policy went back', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  for (const advance of [async () => kms.setAppEpoch(APP, 1), () => kms.rotate()]) {
    const before = kms.policy;
    await advance();
    await kms.key(APP);
    kms.policy = before;
    await mendKeys(kms, (text) => advised(text, 'dstack kms epochs rollback'));
  }
});

follows(['dstack kms epochs fetch'], 'a replica lacks a root', async (advised) => {
  const first = await Replica.bootstrap([APP]);
  const second = await first.join();
  second.core['join'] = [];
  await second.start();
  await first.owner.register(await first.newest('CreateRootEpoch'));
  second.policy = first.policy;
  await mendKeys(second, (text) => advised(text, 'dstack kms epochs fetch').replace(/<.*>/, first.url));
});

follows(['dstack policy stay'], 'an activation would strand an application', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  await kms.owner.register(await kms.newest('CreateRootEpoch'));
  const [problem] = (await kms.epochs()).application_problems;
  await succeeds(advised(problem, 'dstack policy stay').replace('<file>', 'policy.json'), kms.path());
  expect((await kms.epochs()).application_problems).toEqual([]);
});

follows(
  ['dstack kms epochs rollback', 'dstack policy move'],
  'a root that was rolled back has leaked',
  async (advised) => {
    const kms = await Replica.bootstrap([APP]);
    await kms.rotate();
    await kms.key(APP);
    kms.policy = JSON.stringify({ ...JSON.parse(kms.policy), currentRootEpoch: 0 });
    await mendKeys(kms, (text) => advised(text, 'dstack kms epochs rollback'));
    const create = () => kms.newest('CreateRootEpoch', { leaked: true });
    const refusal = await create().then(JSON.stringify, (error: Error) => withRemedies(error.message));
    const [stay = '', activate = ''] = refusal.match(/(?<=`)dstack policy [^`]+/g) ?? [];
    const follow = (command: string) => succeeds(command.replace('<file>', 'policy.json'), kms.path());
    await follow(stay);
    await follow(activate);
    await kms.key(APP);
    await create();
    expect(kms.policy).toContain('"rootEpoch"');
    await follow(advised(refusal, 'dstack policy move'));
    expect(kms.policy).not.toContain('"rootEpoch"');
  },
);

follows(['dstack policy leaked'], 'the mark of a leak misses an epoch that was served', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  const policy = JSON.parse(kms.policy) as { apps: Record<string, object> };
  const edit = (change: object) => {
    for (const entry of Object.values(policy.apps)) Object.assign(entry, change);
    kms.policy = JSON.stringify(policy);
  };
  edit({ currentAppEpoch: 1 });
  await kms.key(APP);
  edit({ leak: { appEpoch: 0, composeHashes: [] } });
  const [problem] = (await kms.epochs()).problems;
  await succeeds(advised(problem, 'dstack policy leaked').replace('<file>', 'policy.json'), kms.path());
  expect((await kms.epochs()).problems).toEqual([]);
});

follows(['dstack kms epochs discard'], 'a root was never active', async (advised) => {
  const kms = await Replica.bootstrap([APP]);
  const registered = kms.policy;
  await kms.newest('CreateRootEpoch');
  const withoutRoots = JSON.stringify({ ...JSON.parse(registered), rootEpochs: undefined });
  kms.policy = withoutRoots;
  await mendKeys(kms, (text) => ((kms.policy = registered), advised(text, 'dstack kms epochs discard')));
  kms.policy = withoutRoots;
  expect(await kms.check()).toBe('ok has root keys');
});

follows(['openssl rand'], 'the admin token is short', async (advised) => {
  const workspace = createWorkspace();
  const withToken = (token: string): Promise<string> =>
    checked(workspace, { admin: { enabled: true, address: '127.0.0.1', port: 1, auth_token: token } });
  const token = await succeeds(advised(await withToken('a-short-token').catch(messageChain), 'openssl rand'));
  expect(await withToken(token)).not.toContain('can be guessed');
});

follows(['openssl s_client'], 'a PCCS has a self-signed certificate', async (advised) => {
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /O=Example';
  const pem = execFileSync('openssl', request.split(' '), { stdio: 'pipe', cwd: temporaryFolder() });
  const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(SEED), { now: NOW });
  const server = createServer({ key: pem, cert: pem }, pccsOf([], { collateral }));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  const [workspace, url] = [createWorkspace(), `https://127.0.0.1:${(server.address() as AddressInfo).port}`];
  const asking = (pccs: string): Promise<string> =>
    checked(workspace, {
      attestation: { ...(workspace.core['attestation'] as object), collateral_file: null, urls: { pccs } },
    });
  const fingerprint = /Fingerprint=(\S+)/.exec(await succeeds(advised(await asking(url), 'openssl s_client')))?.[1];
  expect(await asking(`${url}#sha256=${fingerprint}`)).toMatch(/ok +collateral/);
});

it('does not blame bind_session for a refusal, since the agent binds its session unasked', async () => {
  const kms = await Replica.bootstrap([APP]);
  kms.core['require_session_binding'] = true;
  await kms.start();
  const { config, startAgent } = await site(
    { kmsUrls: [kms.url], compose: { key_provider_id: '' } },
    { provisioning: { insecure_allow_unpinned_kms: true } },
  );
  await startAgent();
  expect((await doctor({ config })).mend?.remedy).toContain('dstack kms refused');
});

it('fails a dead source of core.join only for a KMS without keys', async () => {
  const { workspace, core } = await Replica.bootstrap([APP]);
  const dead = {
    ...core,
    join: ['https://127.0.0.1:1'],
    expected_root: `02${'ab'.repeat(32)}`,
    onboard: { auto_bootstrap_domain: 'localhost' },
  };
  expect(await checked(workspace, dead)).toMatch(/warning +core.join/);
  expect(await checked(workspace, { ...dead, cert_dir: temporaryFolder() })).toMatch(/failed +core.join/);
});

it('says that a KMS without keys waits for Bootstrap or Onboard', async () => {
  const port = await sparePort();
  const waiting = createKmsApp(configOf(createWorkspace(), { onboard: { address: '127.0.0.1', port } }));
  onTestFinished(() => waiting.stop(0));
  await waiting.start();
  const url = `https://127.0.0.1:${port}`;
  const row = (await doctor({ config: (await site()).config, kmsUrl: [url] })).checks.at(-1);
  expect(row).toMatchObject({ says: expect.stringMatching(/Bootstrap or Onboard$/), code: 'KMS_UNREACHABLE' });
  const joining = { join: [url], expected_root: `02${'ab'.repeat(32)}`, onboard: { auto_bootstrap_domain: 'a.test' } };
  expect(await checked(createWorkspace(), joining)).toMatch(/failed +core.join .*Bootstrap or Onboard/);
});

it("names collateral_file to a simulated agent that cannot look up the KMS's certificates", async () => {
  const workspace = createWorkspace();
  const evidence = machineNamed('gcp-tdx', testApp('kms'));
  const kms = createKmsApp(configOf(workspace, { ...everyPlatform(workspace), auth_api: { type: 'dev' } }), {
    evidence,
  });
  onTestFinished(() => kms.stop(0));
  await kms.start();
  const examine = async (more: object) => {
    const { config, startAgent } = await site(
      { kmsUrls: [`https://localhost:${portOf(kms)}`], compose: { key_provider_id: '' } },
      {
        provisioning: { insecure_allow_unpinned_kms: true },
        root_ca: (workspace.core['attestation'] as { root_ca: object }).root_ca,
        amd_kds_url: `http://${CLOSED}`,
        ...more,
      },
    );
    await startAgent();
    return doctor({ config });
  };
  expect((await examine({ collateral_file: null })).mend).toMatchObject({
    says: expect.stringContaining('cannot be looked up here'),
    remedy: expect.stringContaining('collateral_file'),
  });
  expect((await examine({})).statuses).toMatchObject({ agent: 'ok' });
});
