import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse as parseToml } from 'smol-toml';
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseAgentConfig } from '../../src/config/agent-config.js';
import { SEED } from '../support/agent-directory.js';
import { scratch } from '../support/native/addon.js';
import { call } from '../support/running-agent.js';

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
  const init = `mount -t overlay none -o 'lowerdir=${files}/usr/bin:/usr/bin' /usr/bin && mount --bind '${run}' /run && exec env -i "$@"`;
  const namespaces = ['--mount-proc', '--net', '--pid', '--kill-child'];
  const child = spawn('unshare', [...namespaces, 'sh', '-c', init, 'init', ...command], { cwd: '/', stdio: 'ignore' });
  onTestFinished(() => void child.kill('SIGKILL'));
  const version = await vi.waitFor(() => call(join(run, 'dstack.sock'), 'http://localhost/Version'), {
    timeout: 40_000,
    interval: 200,
  });
  expect(version.json).toHaveProperty('version');
});

function writeDevelopmentConfig(folder: string): void {
  const provisioning = { kms_urls: ['https://localhost:1'], key_provider_id: '3059', app_id: '0a'.repeat(20) };
  const simulator = { machine: 'nitro-enclave', mock_attestation_seed: SEED };
  const core = { platform: 'development', simulator, provisioning, compose_file: '/none', sys_config_file: '/none' };
  writeFileSync(join(folder, 'dstack.json'), JSON.stringify({ default: { core }, external: { enabled: false } }));
}

/** Arguments of unshare(1) to run the start script on an empty /run, with an agent of a development enclave. */
async function enclave(application: readonly string[]): Promise<readonly [readonly string[], object]> {
  const folder = await scratch();
  symlinkSync(join(root, 'bin/dstack-guest-agent.mjs'), join(folder, 'dstack-guest-agent'));
  writeDevelopmentConfig(folder);
  const script = 'mount -t tmpfs none /run && exec "$@"';
  const user = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  const start = ['bash', join(root, 'deploy/nitro/start'), ...application];
  const env = { ...process.env, PATH: `${folder}${delimiter}${process.env['PATH']}` };
  return [['--mount', ...user, 'sh', '-c', script, 'sh', ...start], { cwd: folder, env }];
}

test('the application starts when the agent can be called, and the enclave ends with it', async () => {
  const ask = `require('http').get({socketPath:'/var/run/dstack.sock',path:'/Version'},(r)=>r.pipe(process.stdout))`;
  const [args, options] = await enclave([process.execPath, '-e', ask]);
  const { stdout } = await promisify(execFile)('unshare', args, options);
  expect(JSON.parse(stdout)).toHaveProperty('version');
});

test('the enclave ends when the agent does', async () => {
  const [args, options] = await enclave(['sh', '-c', 'kill $(pgrep -o -P $PPID); exec sleep 600']);
  const child = spawn('unshare', args, { ...options, stdio: 'ignore' });
  onTestFinished(() => void child.kill('SIGKILL'));
  await once(child, 'exit');
});
