// What the functions of deploy/gcp write for a machine, as Docker Compose delivers it. Only the engine is simulated.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { parse as parseToml } from 'smol-toml';
import { beforeEach, expect, test } from 'vitest';
import { type KmsConfig, parseKmsConfig } from '../../src/kms/config/kms-config.js';
import { COMPOSE, requireCompose } from '../support/deploy/compose-program.js';
import { simulateDockerEngine } from '../support/deploy/docker-engine.js';
import { ROOT_KEY } from '../support/deploy/filled-template.js';
import { API_KEYS, Workstation } from '../support/gcp-guide/workstation.js';
import { requireProgram } from '../support/require-program.js';

const USER_CONFIG = '/dstack/.host-shared/.user-config';

beforeEach((context) => {
  requireProgram(context, 'jq');
  requireCompose(context);
});

/** Runs the machine's own script and Compose, as a guest does. @returns what the KMS gets */
async function boot(workstation: Workstation, name: string): Promise<{ config: KmsConfig; variables: string[] }> {
  const socket = workstation.path(`${name}/engine`);
  const engine = await simulateDockerEngine(socket);
  const script = workstation.read(`${name}/prelaunch.sh`);
  expect(script).toContain(USER_CONFIG);
  workstation.write(`${name}/here.sh`, script.replace(USER_CONFIG, '.user-config'));
  await workstation.run(`cd ${name} && env -i PATH="$PATH" HOME="$PWD" DOCKER_HOST='unix://${socket}' \\
    bash -euc 'source ./here.sh; "$0" --project-name dstack up --detach' '${COMPOSE}'`);
  const toml = execFileSync('tar', ['-xOP'], { input: Buffer.concat(engine.archives), encoding: 'utf8' });
  const variables = (engine.container as { Env?: string[] } | null)?.Env?.toSorted() ?? [];
  return { config: parseKmsConfig(parseToml(toml), 'kms.toml', API_KEYS), variables };
}

const asVariables = (keys: object): string[] => Object.entries(keys).map(([name, value]) => `${name}=${value}`);

test('the first and a later machine load strictly, can make a backup, and publish no secret', async () => {
  const workstation = new Workstation();
  await workstation.run('describe_kms kms-1 us-central1-a');
  workstation.write('root-0.json', JSON.stringify({ k256_pubkey: ROOT_KEY }));
  await expect(workstation.run('describe_kms kms-2 us-central1-b')).rejects.toThrow('lacks expected_root');
  await workstation.run('pin_root root-0.json && describe_kms kms-2 us-central1-b');

  for (const [name, peer, expectedRoots] of [
    ['kms-1', 'kms-2', null],
    ['kms-2', 'kms-1', [ROOT_KEY]],
  ] as const) {
    const { config, variables } = await boot(workstation, name);
    const token = workstation.read(`${name}/admin.token`).trim();
    expect(config).toMatchObject({
      expectedRoots,
      handover: 'window',
      reservedNames: [`${peer}.example.com`],
      backup: { threshold: 2, holders: { length: 3 } },
      admin: { tcp: { port: 8001, tls: 'rpc' } },
    });
    expect(workstation.read(`${name}/docker-compose.yaml`)).toContain(
      `auth_token_hash = "${createHash('sha256').update(token).digest('hex')}"`,
    );
    expect(variables).toEqual(asVariables(API_KEYS));

    await workstation.run(`dstack-cloud -C ${name} prepare`);
    const measured = workstation.read(`${name}/shared/app-compose.json`);
    expect(JSON.parse(measured)).toMatchObject({ key_provider: 'tpm', secure_time: true });
    for (const secret of [token, ...Object.values(API_KEYS)]) expect(measured).not.toContain(secret);
    for (const file of ['admin.token', '.user-config'])
      expect(statSync(workstation.path(`${name}/${file}`)).mode & 0o777).toBe(0o600);
  }
  expect(workstation.read('kms-1/admin.token')).not.toBe(workstation.read('kms-2/admin.token'));
});

test('settings with CRLF and $ arrive unchanged', async () => {
  const workstation = new Workstation();
  const siteName = '$A_KEY ${HOME} $$ & \\1 <image> <settings>';
  const settings = workstation.read('kms.toml').replace('\ncert_dir', () => `\nsite_name = '${siteName}'\ncert_dir`);
  workstation.write('kms.toml', settings.replaceAll('\n', '\r\n'));
  workstation.write('root-0.json', JSON.stringify({ k256_pubkey: ROOT_KEY }));
  await workstation.run('pin_root root-0.json && describe_kms kms-1 us-central1-a');
  const { config } = await boot(workstation, 'kms-1');
  expect(config).toMatchObject({ siteName, expectedRoots: [ROOT_KEY], reservedNames: ['kms-2.example.com'] });
});

test('settings with a mistake describe no machine', async () => {
  const workstation = new Workstation({ '<public key of escrow>': 'age1' });
  await expect(workstation.run('describe_kms kms-1 us-central1-a')).rejects.toThrow('holders.2.recipient');
  expect(existsSync(workstation.path('kms-1'))).toBe(false);
});

test.each([
  ['unset B_KEY', 'must export B_KEY'],
  ['C_KEY=a:b', 'must export C_KEY'],
  ['KMS_IMAGE=registry.example.com/dstack-kms:1', 'KMS_IMAGE in settings.sh'],
  ['REPLICAS=kms-2', 'Add kms-1 to REPLICAS'],
])('after `%s`, no machine is described', async (mistake, message) => {
  const workstation = new Workstation();
  await expect(workstation.run(`${mistake}; describe_kms kms-1 us-central1-a`)).rejects.toThrow(message);
  expect(existsSync(workstation.path('kms-1'))).toBe(false);
});

test('nothing but the characters of the three keys gets from .user-config to the KMS', async () => {
  const workstation = new Workstation();
  await workstation.run('describe_kms kms-1 us-central1-a');
  const hostile = {
    A_KEY: "a'\nNODE_OPTIONS='--inspect",
    B_KEY: '$(touch ran)`touch ran`${HOME}\\\r\0"',
    C_KEY: { COMPOSE_FILE: ['x'] },
    NODE_OPTIONS: '--inspect',
    COMPOSE_FILE: 'other.yaml',
  };
  workstation.write('kms-1/.user-config', JSON.stringify(hostile));
  const { variables } = await boot(workstation, 'kms-1');
  expect(variables).toEqual(['A_KEY=aNODE_OPTIONS=--inspect', 'B_KEY=touchrantouchranHOME', 'C_KEY=COMPOSE_FILEx']);
  expect(workstation.read('kms-1/.env')).toMatch(/^A_KEY='[^'\n]*'\nB_KEY='[^'\n]*'\nC_KEY='[^'\n]*'\n$/);
  expect(existsSync(workstation.path('kms-1/ran'))).toBe(false);
});

test('the guard after a leak passes only complete lists that have nothing but new versions', async () => {
  const workstation = new Workstation();
  const [web, other] = ['ab'.repeat(20), 'cd'.repeat(20)];
  workstation.write('web.id', web);
  workstation.write('root-1.json', '{"ca_pubkey": "3059"}');
  workstation.write('new.json', '{"key_provider_id": "3059"}');
  workstation.write('old.json', '{"key_provider_id": "3058"}');
  const version = `0x${createHash('sha256').update(workstation.read('new.json')).digest('hex')}`;
  const listing = ({ isComplete = true, ids = [web], value = version, firstBlock = 30 } = {}) =>
    JSON.stringify({
      allowedIsComplete: isComplete,
      allowed: [
        { option: '--mr-aggregated', epochs: [0], firstBlock: 10 },
        { option: '--mr-aggregated', epochs: [0, 1], firstBlock: 20 },
        { option: '--compose-hash', value, epochs: [0], firstBlock },
      ],
      applications: ids.map((id) => `0x${id}`),
    });
  const guard = (report: string, files = 'root-1.json new.json', before = ':') =>
    workstation.run(`(${before}; dstack() { printf %s '${report}'; return 1; }; only_allowed kms.toml ${files})`);

  await guard(listing());
  await expect(guard(listing(), '')).rejects.toThrow(`web allows ${version}`);
  await expect(guard(listing({ value: '0x01' }))).rejects.toThrow('web allows 0x01');
  await expect(guard(listing({ firstBlock: 15 }))).rejects.toThrow('since before the new root');
  await expect(guard(listing(), 'root-1.json old.json new.json')).rejects.toThrow('old.json does not pin');
  await expect(guard(listing(), 'root-1.json missing.json')).rejects.toThrow('missing.json');
  await expect(guard(listing(), 'new.json new.json')).rejects.toThrow('not the file of a root');
  await expect(guard(listing({ isComplete: false }))).rejects.toThrow('the list is not complete');
  const unsearched = { allowedIsComplete: false, checks: [{ status: 'failed', says: 'too narrow' }] };
  await expect(guard(JSON.stringify(unsearched))).rejects.toThrow('the list is not complete: too narrow');
  await expect(guard('')).rejects.toThrow('jq: error');
  await expect(guard(listing({ ids: [web, other] }))).rejects.toThrow(`${other} has no .id file`);
  workstation.write('strangers', `${other}\n`);
  await guard(listing({ ids: [web, other] }));
  await expect(guard(listing(), '', 'rm web.id; shopt -s nullglob')).rejects.toThrow(`${web} has no .id file`);
});
