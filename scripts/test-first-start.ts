// `npm test -- first-start`: the README's two commands in a fresh clone of the last commit, with the machine's own
// Node and npm. Each test goes on from the state that the one before it left.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';

const folder = mkdtempSync(join(tmpdir(), 'dstack-first-'));
const clone = join(folder, 'a clone');
const PATH = (process.env['PATH'] ?? '').split(':').filter((entry) => !entry.includes('node_modules'));
const env = { ...process.env, PATH: PATH.join(':'), npm_config_prefer_offline: 'true' };
const has = (path: string): boolean => existsSync(join(clone, path));

after(() => rmSync(folder, { recursive: true, force: true }));
execFileSync('git', ['clone', '--quiet', '--depth=1', `file://${dirname(import.meta.dirname)}`, clone]);

interface Command {
  /** Waits for its success, and gives its output. */
  passed(): Promise<string>;
  until(condition: (output: string) => boolean): Promise<void>;
  /** Signals all of its processes, as a terminal does. */
  end(signal: NodeJS.Signals): Promise<void>;
}

function npm(args: readonly string[], cwd = clone): Command {
  const child = spawn('npm', args, { cwd, env, detached: true });
  const closed = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()));
  return {
    async passed() {
      assert.deepEqual(await closed, [0, null], output);
      return output;
    },
    async until(condition) {
      for (; !condition(output); await delay(10)) assert.equal(child.exitCode ?? child.signalCode, null, output);
    },
    async end(signal) {
      if (child.pid !== undefined && child.exitCode === null) process.kill(-child.pid, signal);
      await closed;
    },
  };
}

async function interrupt(command: Command, signal: NodeJS.Signals, onceThereIs: string): Promise<void> {
  await command.until(() => has(onceThereIs));
  await command.end(signal);
}

void test('two starts at once finish what interrupted ones left, and install no tools', async () => {
  await interrupt(npm(['start', '--', '--once']), 'SIGINT', 'node_modules/zod');
  await interrupt(npm(['start', '--', '--once']), 'SIGKILL', 'dist');
  const outputs = await Promise.all([1, 2].map(() => npm(['start', '--', '--once']).passed()));
  assert.deepEqual(outputs.join('').match(/^(installing|building|compiling)/gm), ['building']);
  const tools = ['@bufbuild/buf', '@foundry-rs/anvil', 'oxlint', 'solc', 'vitest'];
  assert.deepEqual([...tools.map((name) => `node_modules/${name}`), 'build/native', 'dist/src/bin'].filter(has), []);
});

void test('the SDK can be packed then', async () => {
  assert.match(
    await npm(['pack', '--dry-run', '--json', './sdk/typescript']).passed(),
    /verify\/types\/.*index\.d\.ts/,
  );
});

void test('--chain brings its EVM node, also after an attempt that was killed', async () => {
  const args = ['start', '--', '--chain', '--', 'cast', 'chain-id'];
  await interrupt(npm(args), 'SIGKILL', 'node_modules/@foundry-rs/anvil');
  assert.match(await npm(args).passed(), /^31337$/m);
});

void test('paths start where the user stands, and `npm test` leaves the running system its packages', async (context) => {
  const options = ['--compose', 'docker-compose.yaml', '--dir', '../../../dev', '--kms-port', '0', '--agent-port', '0'];
  const system = npm(['start', '--', ...options], join(clone, 'examples/hello'));
  context.after(() => system.end('SIGINT'));
  await system.until((output) => /^ready$/m.test(output));
  assert.match(readFileSync(join(folder, 'dev/system.json'), 'utf8'), /examples\/hello\/docker-compose\.yaml/);
  const unpacked = (): number => statSync(join(clone, 'node_modules/zod/package.json')).ctimeMs;
  const before = unpacked();
  await npm(['test', '--', 'connect/buf-curl']).passed();
  assert.equal(unpacked(), before);
});

void test('after that, a start sets nothing up, and the clone is unchanged', async () => {
  assert.doesNotMatch(await npm(['start', '--', '--help']).passed(), /^(installing|building|compiling)/m);
  assert.equal(execFileSync('git', ['status', '--porcelain'], { cwd: clone, encoding: 'utf8' }), '');
});
