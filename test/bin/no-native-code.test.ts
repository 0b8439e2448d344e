import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { createKmsApp } from '../../src/app/kms/kms.ts';
import { aggregatedMeasurement } from '../../src/attestation/wire/aggregated-measurement.ts';
import { encodeAttestation } from '../../src/attestation/wire/decode.ts';
import { STARTED_BY_DEV } from '../../src/lib/crypto/secp256k1-choice.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { startDev } from '../support/bin/dev.ts';
import { runScript } from '../support/chain/cast.ts';
import { addRoot, OS_IMAGE } from '../support/chain/machines.ts';
import { startTestChain } from '../support/chain/test-chain.ts';
import { clock, configOf, createWorkspace, IMAGE, machineOf, testApp } from '../support/development-kms.ts';
import { portOf } from '../support/recorded-kms.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

vi.setConfig({ testTimeout: 180_000 });

const inCheckout = (path: string): string => fileURLToPath(new URL(`../../${path}`, import.meta.url));
const NO_NATIVE_CODE = `--no-addons --import=${new URL('../support/bin/other-system.mjs', import.meta.url).href}`;
const TOKEN = 'token of the administrators';

const home = mkdtempSync(join(tmpdir(), 'plain-'));
// The bundles are what an installation runs. They look for the package above themselves.
mkdirSync(inCheckout('build'), { recursive: true });
const bundles = mkdtempSync(inCheckout('build/commands-'));

beforeAll(() => void execFileSync(process.execPath, [inCheckout('scripts/bundle-commands.mjs'), bundles]));
afterAll(() => [home, bundles].forEach((folder) => rmSync(folder, { recursive: true })));

/** Runs a command in `home`, without native code. */
async function run(line: string, platform = 'win32', nodeOption = '') {
  const args = line.split(' ');
  const child = spawn(process.execPath, [join(bundles, args[0] === 'verify' ? 'verify.js' : 'dstack.js'), ...args], {
    cwd: home,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: {
      ...process.env,
      HOME: home,
      NODE_OPTIONS: `${NO_NATIVE_CODE} ${nodeOption}`,
      SIMULATED_PLATFORM: platform,
      DSTACK_KMS_ADMIN_TOKEN: TOKEN,
    },
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  const [stdout, stderr, [status]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { status: status as number | null, stdout, stderr };
}

async function output(line: string): Promise<string> {
  const { status, stdout, stderr } = await run(line);
  expect(status, `${line}\n${stdout}${stderr}`).toBe(0);
  return stdout;
}

it('dev runs, and the commands of developers and verifiers work with it', async () => {
  vi.stubEnv('NODE_OPTIONS', NO_NATIVE_CODE).stubEnv('SIMULATED_PLATFORM', 'darwin');
  await startDev(home, join(bundles, 'dstack.js'));
  const system = JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')) as Record<string, string>;
  const kms = `--kms-url ${system['kmsUrl']} --root-ca ${system['kmsRoot']}`;
  cpSync(inCheckout('examples/hello'), home, { recursive: true });
  writeFileSync(join(home, 'policy.json'), '{}');
  const compose = join(home, 'docker-compose.yaml');
  writeFileSync(compose, readFileSync(compose, 'utf8').replace('hello:1', `hello:1@sha256:${'ab'.repeat(32)}`));

  expect(await output(`init --root-ca ${system['kmsRoot']} --os-image ${system['osImage']}`)).toContain(
    'wrote expect.json and app-compose.json',
  );
  // The KMS signs the sealing key in JavaScript, and the command checks that signature in JavaScript.
  expect(await output(`env seal example.env --kms-url ${system['kmsUrl']}`)).toContain('sealed API_KEY');
  expect(await output('policy allow app-compose.json --policy policy.json')).toContain('wrote policy.json');
  expect(await output('policy list --policy policy.json')).toContain('composeHashes');
  expect(await output('policy revoke app-compose.json --policy policy.json')).toContain('wrote policy.json');
  expect(await output(`verify ${system['agentUrl']} --dev --expect .dstack-dev/clients/expect.json`)).toMatch(
    /^SIMULATED/,
  );
  expect(await output(`kms issuer ${kms} --output public`)).toContain('jwks');
  expect(await output('audit verify .dstack-dev/kms-keys/audit')).toContain('The log is whole');
  // The temporary folder may be too deep for a socket.
  const isLocked = readdirSync(join(home, '.dstack-dev/kms-keys/audit')).some((name) => name.startsWith('.lock-'));
  expect(readFileSync(join(home, '.dstack-dev/services.log'), 'utf8').includes('the audit log is not locked')).toBe(
    !isLocked,
  );

  // Another development system has other simulated vendors.
  cpSync(join(home, '.dstack-dev/kms-keys'), join(home, 'copied'), {
    recursive: true,
    filter: (path) => !lstatSync(path).isSocket(),
  });
  const { directory, core } = createWorkspace();
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'copied.json');
  writeFileSync(
    file,
    JSON.stringify({ rpc: { address: '127.0.0.1', port: 0 }, core: { ...core, cert_dir: join(home, 'copied') } }),
  );
  const asOfDev = `--import=data:text/javascript,globalThis.${STARTED_BY_DEV}=true`;
  expect((await run(`kms --config ${file}`, 'linux', asOfDev)).stderr).toContain('did not make these root keys');
});

const machine = machineOf(testApp('kms'));

/** Starts an empty KMS in this process, which has the native code. */
async function emptyKms(measurement: string, core: Record<string, unknown>) {
  const workspace = createWorkspace();
  const policy = { osImages: [hex(IMAGE)], kms: { mrAggregated: [measurement], allowAnyDevice: true } };
  writeFileSync(workspace.policyFile, JSON.stringify(policy));
  const app = createKmsApp(configOf(workspace, core), { clock, evidence: machine });
  onTestFinished(async () => {
    await app.stop(500);
    rmSync(workspace.directory, { recursive: true });
  });
  await app.start();
  return { address: `127.0.0.1:${portOf(app)}`, folder: workspace.directory };
}

it('a KMS is set up, administered, saved and restored', async () => {
  const measurement = hex(aggregatedMeasurement(encodeAttestation(await machine.attest(new Uint8Array(64)))));
  const holders = await Promise.all(
    ['a', 'b'].map(async (name) => {
      const identity = await generateX25519Identity();
      writeFileSync(join(home, `${name}.key`), identity);
      return { name, recipient: await identityToRecipient(identity) };
    }),
  );
  const backup = { threshold: 2, holders };
  const port = await sparePort();
  const admin = { enabled: true, port, auth_token: TOKEN, socket: '' };
  const first = await emptyKms(measurement, { backup, admin, handover: 'window' });
  const made = await output(`kms bootstrap ${first.address} --domain localhost --json`);
  const root = (JSON.parse(made) as { k256_pubkey: string }).k256_pubkey;
  await output(`kms finish ${first.address}`);

  const administer = (command: string) => output(`kms ${command} --admin http://127.0.0.1:${port}`);
  expect(await administer('status')).toContain(root);
  expect(await administer('handover --minutes 1')).toContain('get the root keys');
  await Promise.all(['epochs', 'reload', 'refused', 'drain --undo', 'backup --output backup.json'].map(administer));
  expect(await output(`kms verify-backup backup.json --expected-root ${root} --identity a.key`)).toContain(
    'The backup is intact and signed by the expected root. Your key opens the share of a.',
  );
  const saved = readFileSync(join(home, 'backup.json'), 'utf8');
  writeFileSync(join(home, 'forged.json'), saved.replace('"name": "b"', '"name": "c"'));
  expect(await run(`kms verify-backup forged.json --expected-root ${root}`)).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('sign'),
  });

  const { address, folder } = await emptyKms(measurement, { backup, expected_root: root });
  const restore = `kms restore ${address} --backup backup.json --expected-root ${root} --measurement ${measurement} --collateral ${folder}/collateral.json --root ${folder}/tdx-root.pem`;
  expect((await run(`${restore} --identity a.key`)).stdout).toContain('The KMS has 1 of 2');
  expect(await output(`${restore} --identity b.key`)).toContain('The KMS has restored its root keys');
});

it('chain reads the contracts, and prints what is missing', async () => {
  const node = await startTestChain();
  onTestFinished(node.stop);
  await addRoot(node, 0);
  const entry = `--rpc-url ${node.chain.url} --contract ${node.kms} --chain-id 31337 --block-tag latest --os-image ${OS_IMAGE}`;
  expect(await run(`chain check ${entry}`)).toMatchObject({ status: 1, stdout: expect.stringContaining('missing') });
  const script = await output(`chain register ${entry} --safe batch.json`);
  expect(readFileSync(join(home, 'batch.json'), 'utf8')).toContain(OS_IMAGE.slice(2));
  await runScript(node, script.split('\n'));
  expect(await output(`chain revoke ${entry}`)).toContain('cast send');
});

const REFUSAL = {
  status: 1,
  stderr: expect.stringContaining('real keys need the constant-time binding of the package secp256k1'),
};

it.each(['agent', 'development'])('a KMS outside dev refuses to start, with evidence from: %s', async (source) => {
  const { directory, core } = createWorkspace();
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const agent = { source, agent_address: `unix:${join(directory, 'agent.sock')}` };
  const evidence = source === 'agent' ? agent : { source, seed_file: join(directory, 'seed') };
  const file = join(directory, 'real.json');
  writeFileSync(file, JSON.stringify({ rpc: { address: '127.0.0.1', port: 0 }, core: { ...core, evidence } }));
  expect(await run(`kms --config ${file}`, 'linux')).toMatchObject(REFUSAL);
});

it.each(['tdx', 'development'])('an agent outside dev refuses to start, on the platform %s', async (platform) => {
  const files = createAgentDirectory();
  onTestFinished(files.remove);
  const core = { platform, docker_socket: join(files.path, 'docker.sock') };
  expect(await run(`agent --config ${files.configFile({ default: { core } })}`, 'linux')).toMatchObject(REFUSAL);
});

it('dev says that it cannot run on Windows', async () => {
  expect(await run('dev --once')).toMatchObject({ status: 1, stderr: expect.stringContaining('run it in WSL') });
});
