import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { sparePort } from '../../src/cli/dev/free-port.js';
import { agentDirectory } from '../support/bin/agent.js';
import { startService } from '../support/bin/service.js';
import { Replica, STANDALONE } from '../support/kms/replica.js';
import { pinnedVersion, root } from '../support/packed-package.js';

// `npm test -- nodes` has real older versions. Here the first process only claims to be one.
const CLAIM = `if (process.ppid === ${process.pid}) Object.defineProperty(process.versions, 'node', { value: '20.0.0' });`;
const PROGRAM = `
import { goOnInCurrentNode } from './current-node.mjs';
${CLAIM}
await goOnInCurrentNode();
process.on('SIGINT', () => process.exit(7));
if (process.argv[2] === 'serve') setTimeout(() => undefined, 60_000);
console.log(process.versions.node);
`;

/** A package with the launcher and the pinned Node, and without the addon. */
function packageFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'current-node-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const node = join(folder, `node_modules/node-${process.platform}-${process.arch}`);
  mkdirSync(join(node, 'bin'), { recursive: true });
  writeFileSync(join(node, 'package.json'), JSON.stringify({ version: pinnedVersion }));
  symlinkSync(process.execPath, join(node, 'bin/node'));
  cpSync(join(root, 'bin'), join(folder, 'bin'), { recursive: true });
  return folder;
}

/** Starts the program, and waits until it runs on the current Node. */
async function start(...args: string[]): Promise<ChildProcessWithoutNullStreams> {
  const folder = packageFolder();
  writeFileSync(join(folder, 'bin/program.mjs'), PROGRAM);
  const child = spawn(process.execPath, [join(folder, 'bin/program.mjs'), ...args]);
  expect(String(await once(child.stdout, 'data'))).toBe(`${process.versions.node}\n`);
  return child;
}

test('an older Node switches without the addon, silently', async () => {
  const child = await start();
  expect(await Promise.all([text(child.stderr), once(child, 'close')])).toEqual(['', [0, null]]);
});

test.each([
  ['SIGINT', [7, null]],
  ['SIGTERM', [null, 'SIGTERM']],
  ['SIGKILL', [null, 'SIGKILL']],
] as const)('%s ends both processes', async (signal, outcome) => {
  const child = await start('serve');
  child.kill(signal);
  // The pipes close when the second process has ended too.
  expect(await once(child, 'close')).toEqual(outcome);
});

const SERVICES: Readonly<Record<string, (kms: Replica, port: number) => readonly string[]>> = {
  KMS: (kms) => ['kms', '-c', kms.writeConfig()],
  Verifier: (_, port) => ['verifier', '--port', String(port)],
  'policy service': (kms, port) => ['policy', 'serve', '-p', kms.workspace.policyFile, '--listen', `127.0.0.1:${port}`],
  agent: () => ['agent', '-c', agentDirectory().configFile()],
};

test.each(Object.entries(SERVICES))(
  'a killed launcher takes its %s with it',
  { timeout: 90_000 },
  async (_, argumentsOf) => {
    const [folder, kms] = [packageFolder(), new Replica({ core: STANDALONE })];
    kms.policy = '{}';
    symlinkSync(join(root, 'dist'), join(folder, 'dist'));
    const launcher = startService(argumentsOf(kms, await sparePort()), {
      entry: join(folder, 'bin/dstack.mjs'),
      node: ['--import', `data:text/javascript,${encodeURIComponent(CLAIM)}`],
    });
    const pid = Number((await launcher.logged('serving'))['pid']);
    expect(pid).not.toBe(launcher.pid);
    let hasEnded = false;
    // The pipe of the log closes when the service has ended too.
    launcher.child.once('close', () => (hasEnded = true));
    onTestFinished(() => void (hasEnded || process.kill(pid, 'SIGKILL')));
    launcher.child.kill('SIGKILL');
    await expect.poll(() => hasEnded, { timeout: 30_000 }).toBe(true);
  },
);
