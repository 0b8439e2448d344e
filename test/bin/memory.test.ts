import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, linkSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { AGENT_V8_FLAGS } from '../../src/daemon/heap-limits.ts';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { startKms } from '../support/bin/kms.ts';
import { type RunningService, startService } from '../support/bin/service.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const WITH_CORES = 'ulimit -c unlimited';

function emptyFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'cores-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function startAgent(options: Parameters<typeof startService>[1]): Promise<RunningService> {
  const agent = startService(['agent', '-c', agentDirectory().configFile()], options);
  await agent.logged('serving');
  return agent;
}

/** True when a server listens on the port of this machine. */
async function isOpen(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

test('neither a KMS nor an agent leaves a core file where those are allowed', async () => {
  const cwd = emptyFolder();
  const [agent, kms] = await Promise.all([
    startAgent({ cwd, shell: WITH_CORES }),
    startKms({ cwd, shell: WITH_CORES }),
  ]);
  expect(readFileSync(`/proc/${kms.pid}/limits`, 'utf8')).toMatch(/^Max core file size +0 +0 /m);
  agent.child.kill('SIGQUIT');
  kms.child.kill('SIGABRT');
  expect(await Promise.all([agent.ended, kms.ended])).toEqual(['SIGQUIT', 'SIGABRT']);
  expect(readdirSync(cwd)).toEqual([]);
});

test('SIGUSR1 opens no debugger, neither while a service starts nor later', async () => {
  const port = await sparePort();
  const early = 'data:text/javascript,process.kill(process.pid,"SIGUSR1")';
  const agent = await startAgent({ node: [`--inspect-port=${port}`, '--import', early] });
  expect(agent.log()).toMatch(/Debugger listening/);
  expect(await isOpen(port)).toBe(false);
  agent.child.kill('SIGUSR1');
  await expect
    .poll(async () => agent.log().includes('SIGUSR1 does nothing') || (await isOpen(port)), { timeout: 50_000 })
    .toBe(true);
  expect(await isOpen(port)).toBe(false);
  expect(agent.child.exitCode).toBeNull();
});

test('what leaves the memory of a service open ends nothing and is said aloud: a missing addon, and options of Node', async () => {
  const root = fileURLToPath(new URL('../..', import.meta.url));
  const folder = emptyFolder();
  for (const name of ['dist', 'package.json']) cpSync(join(root, name), join(folder, name), { recursive: true });
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  const env = { NODE_OPTIONS: '--heapsnapshot-signal=SIGUSR2 --tls-keylog=/dev/null --inspect-port=0' };
  const agent = await startAgent({ entry: join(folder, 'dist/src/bin/dstack.js'), env });
  expect(await agent.logged('not protected')).toMatchObject({
    level: 40,
    error: expect.stringContaining('npm run build:native'),
  });
  expect(await agent.logged('show the keys')).toMatchObject({
    level: 40,
    options: ['--heapsnapshot-signal=SIGUSR2', '--tls-keylog=/dev/null'],
  });
});

test.each([
  ['', ['--max-semi-space-size=2']],
  ['--max_semi_space_size=32', []],
])('a KMS limits its memory for new objects, unless the operator has: %j', async (NODE_OPTIONS, added) => {
  const { child } = await startKms({ env: { NODE_OPTIONS } });
  const words = readFileSync(`/proc/${child.pid}/cmdline`, 'utf8').split('\0');
  expect(words.filter((word) => word.includes('semi'))).toEqual(added);
});

test.each([
  ['', ['--max-semi-space-size=4']],
  ['--max_semi_space_size=32', []],
])('an agent limits its memory for new objects, unless the operator has: %j', async (NODE_OPTIONS, added) => {
  const agent = await startAgent({ env: { NODE_OPTIONS } });
  const words = readFileSync(`/proc/${agent.child.pid}/cmdline`, 'utf8').split('\0');
  expect(words.filter((word) => word.includes('semi'))).toEqual(added);
  expect(agent.log()).not.toMatch(/illegal value|unrecognized flag/i);
});

test('an agent under socket activation limits it too, and answers a call that was waiting', async () => {
  const directory = agentDirectory();
  const { dstackSock } = directory;
  const manager = createServer().listen(dstackSock);
  await once(manager, 'listening');
  const agent = startService(['agent', '-c', directory.configFile()], {
    shell: 'export LISTEN_PID=$$ LISTEN_FDS=1',
    passed: [Reflect.get(manager, '_handle').fd],
  });
  // Closing the test's end would remove the socket file.
  linkSync(dstackSock, `${dstackSock}.kept`);
  manager.close();
  renameSync(`${dstackSock}.kept`, dstackSock);
  expect(await agentClient(directory).status('/Version')).toBe(200);
  expect(readFileSync(`/proc/${agent.pid}/cmdline`, 'utf8')).toContain('--max-semi-space-size=4');
});

test("V8 knows the agent's flags, and the launcher of OS images passes all of them", async () => {
  const { SMALL_MEMORY_OPTIONS } = await import(new URL('../../scripts/native-compile.mjs', import.meta.url).href);
  expect(spawnSync(process.execPath, [...AGENT_V8_FLAGS, '-e', '0'], { encoding: 'utf8' }).stderr).toBe('');
  expect(SMALL_MEMORY_OPTIONS).toEqual(expect.arrayContaining([...AGENT_V8_FLAGS]));
});
