import { execFile, execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse as parseToml } from 'smol-toml';
import { beforeEach, expect, test } from 'vitest';
import { readFleetFile, type ReplicaEntry } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { describeMachine } from '../../src/cli/fleet/machines/machines.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { readDatabaseUrl } from '../../src/policy-service/database/database-url.ts';
import { COMPOSE, requireCompose } from '../support/deploy/compose-program.ts';
import { type EngineState, simulateDockerEngine } from '../support/deploy/docker-engine.ts';
import { filled, ROOT_KEY } from '../support/deploy/filled-template.ts';
import { PROVIDER, writeFleet } from '../support/fleet/production-file.ts';
import { scratch } from '../support/native/addon.ts';
import { blocksOf } from '../support/page.ts';

// The Compose file of the KMS, given to Docker Compose itself. Only the engine is simulated.

const file = filled(readFileSync(new URL('../../deploy/kms/docker-compose.yaml', import.meta.url), 'utf8'));

beforeEach((context) => requireCompose(context));

async function up(text: string): Promise<EngineState> {
  const cwd = await scratch();
  const engine = await simulateDockerEngine(join(cwd, 'engine'));
  writeFileSync(join(cwd, 'docker-compose.yaml'), text);
  const env = { PATH: process.env['PATH'], HOME: cwd, DOCKER_HOST: `unix://${join(cwd, 'engine')}` };
  await promisify(execFile)(COMPOSE, ['--project-name', 'dstack', 'up', '--detach', '--remove-orphans'], { cwd, env });
  return engine;
}

test("Compose reads a team's policy service as a database, two instances and a balancer, all without privileges", () => {
  const cwd = join(import.meta.dirname, '../../deploy/policy/database');
  const env = { PATH: process.env['PATH'], FILE_OWNER: '1000:1000' };
  const { services } = JSON.parse(
    execFileSync(COMPOSE, ['config', '--format', 'json'], { cwd, env, encoding: 'utf8' }),
  );
  const confined = expect.objectContaining({ user: '1000:1000', cap_drop: ['ALL'] });
  expect(services).toEqual({ database: confined, 'policy-a': confined, 'policy-b': confined, balancer: confined });
  const url = services['policy-b'].command[2].replace('--policy=', '');
  expect(readDatabaseUrl(url)).toMatchObject({ servers: [{ host: 'database', hasTls: true }], user: 'policy_service' });
});

test('Compose starts the KMS without privileges, with a configuration that it can read and not change', async () => {
  const { started, container, archives } = await up(file);
  expect(started).toBe(true);
  expect(container?.HostConfig).toMatchObject({
    CapDrop: ['ALL'],
    SecurityOpt: ['no-new-privileges:true'],
    Memory: 2 ** 30,
  });
  const tar = (flags: string): string =>
    execFileSync('tar', [flags, '--numeric-owner'], { input: Buffer.concat(archives), encoding: 'utf8' });
  expect(tar('-tvP')).toMatch(/^-r--r--r-- 0\/0 .* \/etc\/kms\/kms.toml\n$/);
  expect(parseKmsConfig(parseToml(tar('-xOP')), 'kms.toml').expectedRoots).toEqual([ROOT_KEY]);
});

test("Compose delivers the settings of the guide's fleet.toml unchanged", async () => {
  const { text = '' } = blocksOf('docs/guides/run-a-kms.md').find(({ mark }) => mark === 'fleet.toml') ?? {};
  const own = filled(text, { '<MRENCLAVE of the key provider>': PROVIDER }).replaceAll('~/', '');
  const fleet = readFleetFile(writeFleet(own.replace('auth_api', 'site_name = "$HOME"\nauth_api')));
  const facts = { tokenHash: 'ad'.repeat(32), expectedRoot: ROOT_KEY, peers: [] };
  const { folder } = await describeMachine(fleet, fleet.replicas[0] as ReplicaEntry, facts);
  const { started, archives } = await up(readFileSync(join(folder, 'docker-compose.yaml'), 'utf8'));
  const delivered = execFileSync('tar', ['-xOP'], { input: Buffer.concat(archives), encoding: 'utf8' });
  expect(started).toBe(true);
  expect(parseKmsConfig(parseToml(delivered), 'kms.toml')).toMatchObject({
    siteName: '$HOME',
    backup: { threshold: 2 },
  });
});

test('Compose would refuse the file with a read-only root', async () => {
  await expect(up(file.replace('    cap_drop:', '    read_only: true\n$&'))).rejects.toThrow('read-only service');
});
