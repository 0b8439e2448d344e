import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { Agent, request } from 'undici';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { call } from '../support/running-agent.ts';

// The folder for OS images (`npm run image`).

const root = fileURLToPath(new URL('../../', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'image-'));
const image = join(folder, 'image');

async function build(checkout: string, target: string, umask = '022'): Promise<void> {
  const command = `umask ${umask}; exec "$0" "$1/scripts/image.mjs" "$2"`;
  await promisify(execFile)('bash', ['-c', command, process.execPath, checkout, target], { cwd: tmpdir() });
}

beforeAll(() => build(root, image), 120_000);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Mode, time of change, and content of all files. */
function filesOf(path: string): ReadonlyMap<string, string> {
  return new Map(
    readdirSync(path, { recursive: true, encoding: 'utf8' })
      .toSorted()
      .map((name) => {
        const stat = lstatSync(join(path, name));
        const content = stat.isFile() ? readFileSync(join(path, name)).toString('latin1') : '';
        return [name, `${stat.mode.toString(8)} ${stat.mtimeMs} ${content}`];
      }),
  );
}

test(
  'it is the same to the byte from another folder, by another user, at another time',
  { timeout: 120_000 },
  async () => {
    const checkout = join(folder, 'another place', 'checkout');
    mkdirSync(checkout, { recursive: true });
    const made = new Set(['node_modules', 'build', 'dist']);
    for (const name of readdirSync(root))
      if (!made.has(name)) cpSync(join(root, name), join(checkout, name), { recursive: true });
    symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'));
    // That the addon is the same too has a test of its own, in test/native/package.test.ts.
    cpSync(join(root, 'build/native'), join(checkout, 'build/native'), { recursive: true });
    await build(checkout, join(folder, 'again'), '077');
    const [first, second] = [filesOf(image), filesOf(join(folder, 'again'))];
    expect([...second.keys()]).toEqual([...first.keys()]);
    expect([...first].filter(([name, state]) => second.get(name) !== state).map(([name]) => name)).toEqual([]);
  },
);

test('no file names a folder of the machine it was built on', () => {
  const naming = [...filesOf(image)].filter(([, state]) => state.includes(root)).map(([name]) => name);
  expect(naming).toEqual([]);
});

test('the agent runs without a Node on the PATH, from any folder and through a link, and answers GetQuote in hex', async () => {
  const directory = createAgentDirectory();
  const link = join(folder, 'linked-agent');
  symlinkSync(join(image, 'bin/dstack-guest-agent'), link);
  const agent = spawn(link, ['-c', directory.configFile()], {
    cwd: '/',
    env: { PATH: '/nowhere' },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  try {
    let log = '';
    agent.stderr.setEncoding('utf8').on('data', (text: string) => (log += text));
    await expect.poll(() => log, { timeout: 10_000 }).toContain('"msg":"serving"');
    const { json } = await call(directory.dstackSock, 'http://agent/GetQuote?report_data=ab');
    expect(String(json['quote']).slice(568 * 2, 569 * 2)).toBe('ab');
    expect((await call(directory.dstackSock, 'http://agent/Version')).json['rev']).toMatch(/^git:/);
    // gRPC-Web needs a part that is loaded later.
    const version = 'http://agent/dstack.guestagent.v1.GuestAgent/Version';
    const dispatcher = new Agent({ connect: { socketPath: directory.dstackSock } });
    const headers = { 'content-type': 'application/grpc-web+proto' };
    const { body } = await request(version, { dispatcher, method: 'POST', headers, body: Buffer.alloc(5) });
    expect(await body.text()).toContain('grpc-status: 0');
    await dispatcher.close();
    // What the log would say without the addon.
    expect(log).not.toContain('the memory of this process is not protected');
  } finally {
    agent.kill();
    await once(agent, 'exit');
    directory.remove();
  }
});

test('it runs from its bytecode, and from its sources without that', async () => {
  const help = async (): Promise<string> =>
    (await promisify(execFile)(join(image, 'bin/dstack-guest-agent'), ['--help'])).stdout;
  const source = join(image, 'lib/dstack/dist/src/bin/dstack-guest-agent.cjs');
  // Node compares only the length of a source with its bytecode.
  writeFileSync(source, readFileSync(source, 'utf8').replace('run the guest agent', 'RUN THE GUEST AGENT'));
  expect(await help()).toContain('run the guest agent');
  rmSync(`${source}.bytecode`);
  expect(await help()).toContain('RUN THE GUEST AGENT');
});
