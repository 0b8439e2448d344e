import { execFile, spawn, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse as parseToml } from 'smol-toml';
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { hex } from '../../src/lib/encoding/hex.ts';
import { SEED } from '../support/agent-directory.ts';
import { scratch } from '../support/native/addon.ts';
import { call } from '../support/running-agent.ts';
import { ROOT_KEY, startTestKms, type TestKmsOptions } from '../support/test-kms.ts';

// What deploy/nitro/ puts into the image of an enclave.

// Starting a process can take long on a busy machine.
vi.setConfig({ testTimeout: 60_000 });

const root = fileURLToPath(new URL('../../', import.meta.url));

test('the configuration names everything an agent in an enclave needs', () => {
  const text = readFileSync(join(root, 'deploy/nitro/agent.toml'), 'utf8');
  const filled = text
    .replace('<host of the KMS>', 'kms.example.com')
    .replace('<root public key>', '3059')
    .replace('<application id>', '0a'.repeat(20));
  const { core, external } = parseAgentConfig(parseToml(filled), 'agent.toml');
  expect(core).toMatchObject({ platform: 'nitro', proxy: { kind: 'vsock', cid: 3, port: 3128 } });
  expect(core.provisioning).toMatchObject({ kmsUrls: ['https://kms.example.com:12001'], appId: '0a'.repeat(20) });
  expect(external?.tls).toBe('off');
  expect(() => parseAgentConfig(parseToml(text), 'agent.toml')).toThrow(/key_provider_id/);
});

test('the image runs its agent when it is started as nitro-cli starts it', async ({ skip, task }) => {
  task.meta.exercises = 'the container of an enclave';
  const missing = spawnSync('buildah', ['--version']).status === 0 ? '' : 'buildah is not installed';
  const reason = process.getuid?.() === 0 ? missing : 'needs root';
  if (reason !== '' && process.env['REQUIRE_DEVICES'] === '1') throw new Error(reason);
  if (reason !== '') return skip(reason);
  const folder = await scratch();
  const [agent, files] = [join(folder, 'agent'), join(folder, 'files')];
  mkdirSync(join(agent, 'bin'), { recursive: true });
  addNode(agent);
  writeDevelopmentConfig(folder);
  const launcher = `#!/bin/sh\ncd '${folder}' && exec '${process.execPath}' '${root}bin/dstack-guest-agent.mjs'\n`;
  writeFileSync(join(agent, 'bin/dstack-guest-agent'), launcher, { mode: 0o755 });
  const store = ['--storage-driver', 'vfs', '--root', join(folder, 'images'), '--runroot', join(folder, 'run')];
  const inputs = ['--build-arg', 'BASE=scratch', '--build-context', `agent=${agent}`];
  const output = ['--quiet', '--tag', 'enclave', '--isolation', 'chroot', '--output', `type=local,dest=${files}`];
  const context = join(root, 'deploy/nitro');
  const args = [...store, 'build', ...inputs, ...output, '--file', join(context, 'Containerfile'), context];
  await promisify(execFile)('buildah', args);
  expect(readdirSync(join(files, 'usr/bin')).toSorted()).toEqual(['dstack-guest-agent', 'start-with-agent']);
  expect(statSync(join(files, 'usr/bin/start-with-agent')).mode & 0o111).toBe(0o111);
  expect(readFileSync(join(files, 'etc/dstack/dstack.toml'), 'utf8')).toContain('vsock://3:3128');

  const { stdout } = await promisify(execFile)('buildah', [...store, 'inspect', '--type', 'image', 'enclave']);
  const {
    Cmd,
    Entrypoint,
    Env = [],
  } = (JSON.parse(stdout) as { OCIv1: { config: Record<string, string[]> } }).OCIv1.config;
  // nitro-cli takes Cmd, or else Entrypoint, never both. The enclave has the image's environment only, an empty /run
  // and no network. This machine stands for the base image.
  const command = [...Env, ...(Cmd ?? Entrypoint ?? [])];
  const run = await scratch();
  const init = `mount -t overlay none -o 'lowerdir=${files}/usr:/usr' /usr && mount --bind '${run}' /run && exec env -i "$@"`;
  const namespaces = ['--mount-proc', '--net', '--pid', '--kill-child'];
  const child = spawn('unshare', [...namespaces, 'sh', '-c', init, 'init', ...command], { cwd: '/', stdio: 'ignore' });
  onTestFinished(() => void child.kill('SIGKILL'));
  const version = await vi.waitFor(() => call(join(run, 'dstack.sock'), 'http://localhost/Version'), {
    timeout: 40_000,
    interval: 200,
  });
  expect(version.json).toHaveProperty('version');
});

/** Where `npm run image` has it. */
function addNode(agent: string): void {
  mkdirSync(join(agent, 'lib/dstack'), { recursive: true });
  symlinkSync(process.execPath, join(agent, 'lib/dstack/node'));
}

function writeDevelopmentConfig(folder: string, url = 'https://localhost:1', more = {}): void {
  const provisioning = {
    kms_urls: [url],
    key_provider_id: hex(ROOT_KEY.spki),
    app_id: '0a'.repeat(20),
    insecure_allow_unattested_kms: true,
    ...more,
  };
  const simulator = { machine: 'nitro-enclave', mock_attestation_seed: SEED };
  const core = { platform: 'development', simulator, provisioning, compose_file: '/none', sys_config_file: '/none' };
  writeFileSync(join(folder, 'dstack.json'), JSON.stringify({ default: { core }, external: { enabled: false } }));
}

/** Runs the start script on an empty /run, with an agent of a development enclave. */
async function enclave(application: readonly string[], answers: TestKmsOptions['answers'] = {}, provisioning = {}) {
  const kms = await startTestKms({ evidence: null, answers });
  onTestFinished(() => kms.stop());
  const folder = await scratch();
  mkdirSync(join(folder, 'bin'));
  symlinkSync(join(root, 'bin/dstack-guest-agent.mjs'), join(folder, 'bin/dstack-guest-agent'));
  addNode(folder);
  writeDevelopmentConfig(folder, kms.url, provisioning);
  const script = 'mount -t tmpfs none /run && exec "$@"';
  const user = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const start = ['bash', join(root, 'deploy/nitro/start'), ...application];
  const env = { ...process.env, PATH: `${join(folder, 'bin')}${delimiter}${process.env['PATH']}` };
  const args = ['--mount', ...user, 'sh', '-c', script, 'sh', ...start];
  const ended = promisify(execFile)('unshare', args, { cwd: folder, env });
  onTestFinished(() => void ended.child.kill());
  return { kms, ended };
}

const GET_KEY = `require('http').get({socketPath:'/var/run/dstack.sock',path:'/GetKey?path=a'},(r)=>r.pipe(process.stdout))`;

test('the application starts when the agent has keys, however late, and the enclave ends with it', async () => {
  const answers: Record<string, { status: number; body: string }> = { GetAppKey: { status: 503, body: '{}' } };
  const { kms, ended } = await enclave([process.execPath, '-e', GET_KEY], answers);
  await vi.waitUntil(() => kms.calls.filter(({ method }) => method === 'GetAppKey').length >= 2, 40_000);
  delete answers['GetAppKey'];
  expect(JSON.parse((await ended).stdout)).toHaveProperty('key');
});

test('the application does not start when the agent cannot', async () => {
  const { ended } = await enclave(['echo', 'started'], {}, { app_id: 'none' });
  await expect(ended).rejects.toMatchObject({ stdout: '', stderr: expect.stringContaining('app_id') });
});

test('the enclave ends when the agent does', async () => {
  const { ended } = await enclave(['sh', '-c', 'echo started; kill $(pgrep -o -P $PPID); exec sleep 600']);
  expect((await ended).stdout).toBe('started\n');
});
