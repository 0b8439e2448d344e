import { spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { sealEnv } from '../../../src/client/index.ts';
import { K256Key } from '../../../src/lib/crypto/sign-message.ts';
import type { System } from '../../../src/cli/dev/bring-up.ts';
import { withEditLock } from '../../../src/cli/policy/edit-lock.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { root } from '../../support/packed-package.ts';

// One development system with two applications. Each test continues from the one before.
vi.setConfig({ testTimeout: 120_000, hookTimeout: 120_000 });

const DSTACK = join(root, 'bin/dstack.mjs');
const SECRET = 'hunter2 $(id) `id` "世界"\nsecond line';
const folder = mkdtempSync(join(tmpdir(), 'compose-'));
const at = (name: string): string => join(folder, name);
const socketOf = (name: string): string => at(`dev/apps/${name}/dstack.sock`);
const place = {
  cwd: folder,
  env: { ...process.env, DSTACK_DEV_DIR: at('dev'), DSTACK_SIMULATOR_ENDPOINT: socketOf('web') },
};
const dstack = (words: string, ...more: string[]) =>
  spawnSync(process.execPath, [DSTACK, ...words.split(' '), ...more], { ...place, encoding: 'utf8' });
const system = (): System => JSON.parse(readFileSync(at('dev/system.json'), 'utf8')) as System;
const keyOf = async (name: string): Promise<string> => hex(await new DstackClient(socketOf(name)).getKey('a'));
const composeOf = (name: string): string => `services:\n  ${name}:\n    image: a\n    environment: [TOKEN]\n`;

let output = '';
let stop: () => Promise<unknown>;
const says = (text: string): Promise<void> => vi.waitFor(() => void expect(output).toContain(text), 60_000);

async function start(files: string): Promise<void> {
  output = '';
  const dev = spawn(
    process.execPath,
    [DSTACK, ...`dev --dir dev --kms-port 0 --agent-port 0 ${files}`.split(' ')],
    place,
  );
  const ended = once(dev, 'exit');
  stop = () => (dev.kill(), ended);
  dev.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
  await says('\nready\n');
}

function save(text: string): void {
  output = '';
  writeFileSync(at('compose.yaml'), text);
}

beforeAll(async () => {
  save(composeOf('web'));
  writeFileSync(at('db.yaml'), composeOf('db'));
  writeFileSync(at('.env'), `export TOKEN='${SECRET}'\r\n`);
  await start('--compose compose.yaml --compose db.yaml');
});

afterAll(async () => {
  await stop();
  rmSync(folder, { recursive: true });
});

it('gives a program its own key, and its secret as text', async () => {
  for (const command of ['init', 'env seal', 'env seal --legacy']) expect(dstack(command)).toMatchObject({ status: 0 });
  const key = await keyOf('web');
  expect(await keyOf('db')).not.toBe(key);
  expect(dstack('run --key K=a --sealed-env .sealed-env -- printenv K TOKEN')).toMatchObject({
    stdout: `${key}\n${SECRET}\n`,
    stderr: '',
  });
});

it('hands over signals, standard streams and the exit status', async () => {
  const state = 'grep -h -e SigIgn -e SigBlk -e flags /proc/self/status /proc/self/fdinfo/[012]';
  expect(dstack('run --key K=a sh -c', `${state}; exit 7`)).toMatchObject({
    status: 7,
    stdout: spawnSync('sh', ['-c', state], { encoding: 'utf8' }).stdout,
  });
  const program = spawn(process.execPath, [DSTACK, 'run', '--', 'sh', '-c', 'echo $$; read line'], place);
  expect(Number(String(await once(program.stdout, 'data')))).toBe(program.pid);
  program.kill('SIGUSR1');
  expect(await once(program, 'exit')).toEqual([null, 'SIGUSR1']);
  writeFileSync(at('script'), '#!/no/interpreter\n', { mode: 0o755 });
  expect([dstack('run ./script').status, dstack('run ./missing').status]).toEqual([126, 127]);
});

it('starts a program by a relative path, as a shell does', () => {
  mkdirSync(at('bin/below'), { recursive: true });
  symlinkSync('bin/below', at('link'));
  for (const name of ['server', 'bin/service'])
    writeFileSync(at(name), `#!/bin/sh\necho ${name} "$1" \${#K}\n`, { mode: 0o755 });
  const outputs = ['./server', 'bin/service', 'link/../service'].map(
    (name) => dstack(`run --key K=a -- ${name} x`).stdout,
  );
  expect(outputs).toEqual(['server x 64\n', 'bin/service x 64\n', 'bin/service x 64\n']);
});

it('starts nothing for another application, a changed byte or a name that is not allowed', async () => {
  const { kmsUrl: url, kmsRoot, appId } = system();
  writeFileSync(at('foreign'), await sealEnv({ TOKEN: SECRET, OTHER: SECRET }, { url, root: kmsRoot, appId }));
  writeFileSync(
    at('changed'),
    readFileSync(at('.encrypted-env')).map((byte, i) => (i === 50 ? byte ^ 1 : byte)),
  );
  for (const [options, reason] of [
    [`.sealed-env --endpoint ${socketOf('db')}`, 'another application'],
    ['changed', 'was changed'],
    ['foreign', 'sets OTHER, which allowed_envs'],
    ['.sealed-env --key TOKEN=a', 'TOKEN is set twice'],
  ] as const)
    expect(dstack(`run --sealed-env ${options} -- echo started`)).toMatchObject({
      status: 2,
      stdout: '',
      stderr: expect.stringContaining(reason),
    });
});

it('seals for no other KMS, and leaves the secret in no file but its source', async () => {
  const { kmsUrl: url, appId } = system();
  const other = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ type: 'spki', format: 'der' });
  await expect(sealEnv({}, { url, root: hex(other), appId })).rejects.toMatchObject({ code: 'KMS_NOT_TRUSTED' });
  expect(dstack('env seal -o .env').status).toBe(1);
  expect(spawnSync('grep', ['-rl', 'hunter2', '.'], { ...place, encoding: 'utf8' }).stdout).toBe('./.env\n');
});

it('survives a broken edit, and keeps id and keys over an upgrade', async () => {
  const [before, key] = [system(), await keyOf('web')];
  save('services: [');
  await says('web keeps running unchanged');
  save(`${composeOf('web')}    restart: always\n`);
  await says('web has its keys');
  expect([system().appId, await keyOf('web')]).toEqual([before.appId, key]);
  const verify = `verify ${before.agentUrl} --expect expect.json --dev`;
  expect(dstack(verify).stdout).toMatch(/^REFUSED COMPOSE_HASH_MISMATCH/);
  expect(dstack('init --force').status).toBe(0);
  expect(dstack(verify).stdout).toMatch(/^SIMULATED, application, operating system and KMS as expected\n/);
});

it('waits for a command that edits the policy, so that neither change is lost', async () => {
  const { policyFile } = system();
  const deployed = (): string => readFileSync(at('dev/apps/web/app-compose.json'), 'utf8');
  await withEditLock(policyFile, async () => {
    const read = readFileSync(policyFile);
    save(`${composeOf('web')}    restart: on-failure\n`);
    await expect.poll(deployed, { timeout: 60_000 }).toContain('on-failure');
    await delay(300);
    writeFileSync(policyFile, read);
  });
  await says('web has its keys');
  expect(readFileSync(policyFile, 'utf8')).toContain(system().composeHash);
});

it('upgrades when the settings or their script are saved', async () => {
  const hashes = [system().composeHash];
  const steps = [
    () => (
      writeFileSync(at('start.sh'), 'true\n'),
      writeFileSync(at('dstack-app.toml'), 'pre_launch_script = "start.sh"')
    ),
    () => appendFileSync(at('start.sh'), 'true\n'),
    () => rmSync(at('dstack-app.toml')),
  ];
  for (const step of steps) {
    output = '';
    step();
    await Promise.all([says('web has its keys'), says('db has its keys')]);
    hashes.push(system().composeHash);
  }
  expect([new Set(hashes).size, hashes.at(-1)]).toEqual([3, hashes[0]]);
});

it('opens both formats after a rotation of the application keys', async () => {
  const [{ policyFile, kmsRoot, appId }, key] = [system(), await keyOf('web')];
  const policy = JSON.parse(readFileSync(policyFile, 'utf8')) as { apps: Record<string, object> };
  const k256Pubkey = hex(new K256Key(readFileSync(at('dev/kms-keys/root-k256.key'))).publicKey);
  policy.apps[appId] = { ...policy.apps[appId], currentAppEpoch: 1 };
  writeFileSync(policyFile, JSON.stringify({ ...policy, rootEpochs: [{ caPubkey: kmsRoot, k256Pubkey }] }, null, 2));
  output = '';
  appendFileSync(at('compose.yaml'), '# rotated\n');
  await says('web has its keys');
  expect(await keyOf('web')).not.toBe(key);
  for (const file of ['.sealed-env', '.encrypted-env'])
    expect(dstack(`run --sealed-env ${file} printenv TOKEN`)).toMatchObject({ stdout: `${SECRET}\n`, stderr: '' });
});

it('refuses the next start after a revocation, until it is allowed again', async () => {
  const key = await keyOf('web');
  for (const command of ['init --force', 'policy revoke app-compose.json'])
    expect(dstack(command)).toMatchObject({ status: 0 });
  await stop();
  expect(dstack('doctor').stdout).toContain(`--compose ${at('compose.yaml')} --compose ${at('db.yaml')}\``);
  const refused = dstack(
    'dev --dir dev --kms-port 0 --agent-port 0 --compose app-compose.json -- printf %s-%s has run',
  );
  expect([refused.status, refused.stdout.includes('has-run')]).toEqual([125, false]);
  await start('--compose app-compose.json');
  expect(output).toMatch(/keeps asking for keys: .*compose hash/i);
  expect(dstack(`run --endpoint ${socketOf('web-2')} --key K=a echo started`)).toMatchObject({ status: 3, stdout: '' });
  const [, step = ''] = /\nweb-2 has no keys yet.*\n {2}dstack (policy allow .*)\nready\n$/.exec(output) ?? [];
  expect(output).not.toContain('has its keys');
  const shell = spawnSync('sh', ['-c', `"$0" "$1" ${step}`, process.execPath, DSTACK], { encoding: 'utf8' });
  expect(shell).toMatchObject({ status: 0 });
  await says('ready\n\nweb-2 has its keys\n');
  expect(await keyOf('web-2')).toBe(key);
});

it('does not advise to allow a version that is refused for another reason', async () => {
  const { policyFile, osImage } = system();
  const policy = readFileSync(policyFile, 'utf8');
  expect(dstack(`policy revoke --os-image ${osImage}`).status).toBe(0);
  output = '';
  utimesSync(at('app-compose.json'), new Date(), new Date());
  await says('  dstack kms refused');
  expect(output).not.toContain('policy allow');
  expect(dstack(/dstack (kms refused .*)/.exec(output)?.[1] ?? '').stdout).toContain('OS image is not allowed');
  writeFileSync(policyFile, policy);
  await says('web-2 has its keys');
});

it('advises a check of the KMS when the policy refuses the KMS itself, and outlives a broken policy file', async () => {
  const { policyFile } = system();
  const policy = readFileSync(policyFile, 'utf8');
  const saveUnder = (text: string): void => {
    writeFileSync(policyFile, text);
    output = '';
    utimesSync(at('app-compose.json'), new Date(), new Date());
  };
  saveUnder('{"apps": {');
  await says('web-2 keeps running unchanged');
  saveUnder(JSON.stringify({ ...JSON.parse(policy), allowedTcbStatuses: ['OutOfDate'] }));
  await says('  dstack kms check');
  expect(output).toContain('(closed until it has keys)');
  expect(dstack(/dstack (kms check .*)/.exec(output)?.[1] ?? '')).toMatchObject({
    status: 1,
    stdout: expect.stringContaining('TCB'),
  });
  writeFileSync(policyFile, policy);
  await says('web-2 has its keys');
});

it('opens both formats after a rotation of the root, and seals only to the new one', async () => {
  const [{ policyFile, kmsUrl }, key] = [system(), await keyOf('web-2')];
  const made = JSON.parse(dstack('kms epochs create --config dev/kms.toml --json').stdout) as Record<string, string>;
  const policy = JSON.parse(readFileSync(policyFile, 'utf8')) as { rootEpochs: object[] };
  const rootEpochs = [...policy.rootEpochs, { caPubkey: made['ca_pubkey'], k256Pubkey: made['k256_pubkey'] }];
  writeFileSync(policyFile, JSON.stringify({ ...policy, rootEpochs, currentRootEpoch: 1 }, null, 2));
  const seal = `env seal --kms-url ${kmsUrl} -o resealed`;
  await expect.poll(() => dstack(seal).stderr, { timeout: 30_000 }).toContain('the new one must be pinned');
  output = '';
  for (const command of [`init --force --root-ca ${made['ca_pubkey']}`, seal])
    expect(dstack(command)).toMatchObject({ status: 0 });
  await says('has its keys');
  expect(await keyOf('web-2')).not.toBe(key);
  for (const file of ['.sealed-env', '.encrypted-env', 'resealed'])
    expect(dstack(`run --endpoint ${socketOf('web-2')} --sealed-env ${file} printenv TOKEN`)).toMatchObject({
      stdout: `${SECRET}\n`,
    });
});
