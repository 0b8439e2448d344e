// `npm test -- install`: installs the last commit in each documented way, and uses it from an empty folder. It runs
// with the machine's own Node and npm, without root and without a cross compiler.
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { after, test } from 'node:test';
import { isSampled, sampleOf } from '../test/support/sample.ts';
import { addIgnoredFiles, addStrayFiles } from '../test/support/stray-files.ts';

const NOBODY = 65_534;
const MOST_MEGABYTES = 60;
const root = dirname(import.meta.dirname);
const home = mkdtempSync(join(tmpdir(), 'dstack-install-'));
const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly version: string };
const tarball = `~/clone/dstack-node-${version}.tgz`;
const user = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : {};
const machinePath = (process.env['PATH'] ?? '').split(':').filter((entry) => !entry.includes('node_modules'));
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm_|XDG_|DSTACK_)/i.test(name))),
  HOME: home,
  PATH: [join(home, 'bin'), ...machinePath].join(':'),
  npm_config_registry: execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8' }).trim(),
  npm_config_audit: 'false',
  npm_config_prefer_offline: 'true',
};

const CLIENT = `
import { createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { DstackKms } from 'dstack-node/client';
import { GuestAgent as Exported } from 'dstack-node/gen/dstack/guestagent/v1/guest_agent_pb.js';
import { verifyEvidence } from 'dstack-node/verify';
import { GuestAgent as Generated } from './gen/dstack/guestagent/v1/guest_agent_pb.js';

const nodeOptions = { socketPath: 'dev/agent/dstack.sock' };
const transport = createConnectTransport({ baseUrl: 'http://localhost', httpVersion: '1.1', nodeOptions });
for (const client of [createClient(Generated, transport), createClient(Exported, transport)])
  console.log(Buffer.from((await client.getKey({ path: 'my-api-key' })).key).toString('hex'));
console.log(typeof DstackKms, typeof verifyEvidence);
`;

after(() => rmSync(home, { recursive: true, force: true }));
execFileSync('git', ['clone', '--quiet', '--depth=1', `file://${root}`, join(home, 'clone')]);
for (const folder of ['bin', 'tarball', 'global', 'repacked', 'git']) mkdirSync(join(home, folder));
const crossCompiler = `${process.arch === 'x64' ? 'aarch64' : 'x86_64'}-linux-gnu-g++`;
writeFileSync(join(home, 'bin', crossCompiler), '#!/bin/sh\nexit 127\n', { mode: 0o755 });
if ('uid' in user) execFileSync('chown', ['-R', `${NOBODY}:${NOBODY}`, home]);

/** Standard output of a shell command that must succeed. */
function sh(folder: string, command: string): string {
  const options = { cwd: join(home, folder), env, ...user, encoding: 'utf8', timeout: 900_000 } as const;
  const { status, stdout, stderr } = spawnSync('sh', ['-ec', command], options);
  assert.equal(status, 0, `${command}\n${stdout}${stderr}`);
  return stdout.trim();
}

/** Starts `dstack dev`, gets a key, verifies the application, and gives the key to `more`. */
async function tryOut(folder: string, dstack: string, more?: (folder: string, key: string) => void): Promise<void> {
  assert.match(sh(folder, `${dstack} --version 2>&1`), new RegExp(`^${version} \\(git:\\w+\\)$`));
  const command = `exec ${dstack} dev --dir dev --kms-port 0 --agent-port 0 2>&1`;
  const dev = spawn('sh', ['-c', command], { cwd: join(home, folder), env, ...user });
  const exited = once(dev, 'exit');
  try {
    let last = '';
    for await (last of createInterface(dev.stdout)) if (last === 'ready') break;
    assert.equal(last, 'ready');
    const { agentUrl, agentSocket } = JSON.parse(sh(folder, 'cat dev/system.json')) as Record<string, string>;
    const { key } = JSON.parse(sh(folder, `${dstack} key get my-api-key --endpoint ${agentSocket} --json`)) as {
      key: string;
    };
    assert.match(key, /^[0-9a-f]{64}$/);
    const files =
      '--expect dev/clients/expect.json --collateral dev/collateral.json --known-measurements dev/images.json --root dev/tdx-root.pem --accept simulated';
    assert.match(
      sh(folder, `${dstack} verify ${agentUrl} ${files}`),
      /^SIMULATED, application, operating system and KMS as expected/,
    );
    more?.(folder, key);
  } finally {
    dev.kill();
    await exited;
  }
  assert.equal(dev.exitCode, 0);
}

/** A client generated from the packaged protos, and the exported one, compile and get the same key. */
function tryClients(folder: string, key: string): void {
  writeFileSync(join(home, folder, 'client.ts'), CLIENT);
  const template = {
    version: 'v2',
    plugins: [{ local: 'protoc-gen-es', out: 'gen', opt: ['target=ts', 'import_extension=js'] }],
  };
  sh(
    folder,
    `PATH=~/clone/node_modules/.bin:$PATH
    buf generate node_modules/dstack-node/proto --template '${JSON.stringify(template)}'
    tsc client.ts --strict --module nodenext --target es2025 --typeRoots ~/clone/node_modules/@types --types node`,
  );
  assert.deepEqual(sh(folder, 'node client.js').split('\n'), [key, key, 'function function']);
}

void test('npm pack in a fresh clone', () => {
  assert.equal(sh('clone', 'npm pack --silent'), `dstack-node-${version}.tgz`);
  assert.equal(
    sh('clone', `tar -tzf ${tarball} | grep prebuilds/`),
    `package/prebuilds/linux-${process.arch}/dstack_native.node`,
  );
  // The other tests use these.
  sh('clone', 'npm run tools -- proto');
  assert.equal(sh('clone', 'git status --porcelain'), '');
});

const SOURCES = { tarball, git: `--allow-git=root git+file://${home}/clone` };

for (const [folder, source] of sampleOf('installations', Object.entries(SOURCES), 1)) {
  void test(`as a dependency, from ${folder}`, async () => {
    sh(folder, `echo '{"type":"module"}' > package.json; npm install ${source}`);
    assert.equal(existsSync(join(home, folder, 'node_modules/dstack-node/dist/bench')), false);
    assert.equal(existsSync(join(home, folder, 'node_modules/dstack-node/dist/verifier-page/index.html')), true);
    await tryOut(folder, 'node_modules/.bin/dstack', tryClients);
  });
}

void test('globally', async (context) => {
  sh('global', `npm install --global --prefix ~/.local ${tarball}`);
  const megabytes = Number.parseInt(sh('global', 'du --summarize --block-size=1MB ~/.local'), 10);
  context.diagnostic(`the installation takes ${megabytes} MB`);
  assert.ok(megabytes <= MOST_MEGABYTES, `the installation takes ${megabytes} MB`);
  await tryOut('global', '~/.local/bin/dstack', (folder, key) => {
    sh(
      folder,
      'npm init --yes; npm install "$(npm pack --silent ~/.local/lib/node_modules/dstack-node/sdk/typescript)"',
    );
    const program = `new (require('@dstack/sdk').DstackClient)('dev/agent/dstack.sock').getKey('my-api-key')
      .then((key) => console.log(Buffer.from(key).toString('hex')))`;
    assert.equal(sh(folder, `node -e "${program}"`), key);
  });
});

if (isSampled('a tarball of the installed folder', 4))
  void test('as a dependency, from the tarball that the guide makes of the installed folder', () => {
    const guide = readFileSync(join(root, 'docs/guides/installing.md'), 'utf8');
    const [, tar = ''] = /`(tar -czf [^`]+)`/.exec(guide) ?? assert.fail('the guide has no such step');
    sh('repacked', `npm init --yes; ${tar}; npm install ./dstack-node-${version}.tgz`);
    const program = "console.log(typeof (await import('dstack-node/verify')).verifyEvidence)";
    assert.equal(sh('repacked', `node --input-type=module -e "${program}"`), 'function');
  });

if (isSampled('packing a used clone', 4))
  void test("a clone packs the same files after the quick start and among stray files, but none of a user's own", () => {
    const listOf = (file: string): string[] => sh('clone', `tar -tzf ${file} | cut -d/ -f2- | sort`).split('\n');
    const fresh = listOf(tarball);
    const start = 'npm start -- --compose docker-compose.yaml --kms-port 0 --agent-port 0';
    const steps = 'dstack init; dstack env seal example.env; dstack run --sealed-env .sealed-env -- true';
    sh('clone/examples/hello', `${start} -- sh -ec '${steps}'; ls expect.json app-compose.json .sealed-env`);
    addIgnoredFiles(join(home, 'clone'));
    addStrayFiles(join(home, 'clone'), ['sdk/typescript/dist/esm']);
    if ('uid' in user) execFileSync('chown', ['-R', `${NOBODY}:${NOBODY}`, join(home, 'clone')]);
    sh('clone', 'echo "// tried" >> dist/src/client/index.js; mkdir ~/again; touch examples/hello/app.key');
    const refusal = sh('clone', '! npm pack --silent --pack-destination ~/again 2>&1');
    assert.deepEqual(refusal.match(/(?<=^ {2}).+/gm), ['examples/hello/app.key']);

    sh('clone', 'rm examples/hello/app.key; npm pack --silent --pack-destination ~/again');
    assert.deepEqual(listOf('~/again/*.tgz'), fresh);
    assert.doesNotMatch(sh('clone', 'tar -xzOf ~/again/*.tgz package/dist/src/client/index.js'), /tried/);
  });
