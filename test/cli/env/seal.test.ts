import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { developmentShell } from '../../support/cli/development-shell.ts';
import { keptFileWarnings } from '../../../src/cli/env/kept-files.ts';
import { parseAppCompose } from '../../../src/guest-agent/app-compose.ts';
import { sealFile } from '../../../src/cli/env/seal.ts';
import { IMAGE, newRoot, osImage, project, SOCKET } from '../../support/cli/project.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { io } from '../../support/cli/collateral-fixture.ts';

const COMPOSE = `services:
  web:
    image: ${IMAGE}
    volumes: [${SOCKET}]
    environment: {TOKEN: 'Bearer \${A}', B: , C: , D: '\${D:?}'}
`;

it('seals for the system that the file pins, and says what the host needs', { timeout: 120_000 }, async () => {
  const p = await project({
    'compose.yaml': COMPOSE,
    'dstack-app.toml': 'public_logs = true\nallowed_envs = ["D: int?"]\n',
    '.env': 'A=hunter$2x$y\nB=\nD=1',
  });
  const dstack = await developmentShell(p.folder);
  expect(dstack('init')).toMatchObject({ status: 0, stderr: '' });
  expect(p.read('app-compose.json')).toBe(p.read('system/apps/web/app-compose.json'));
  expect(dstack('env seal')).toMatchObject({
    stdout: expect.stringMatching(/as \.sealed-env.*0\.6\.4.*--legacy\nallowed but not set: C\nempty: B\n$/),
    stderr: expect.stringMatching(/^warning: A: (?!.*hunter).*single quotes.*\n$/),
  });
  expect(dstack('run --sealed-env .sealed-env printenv A TOKEN')).toMatchObject({
    stdout: 'hunter$2x$y\nBearer hunter$2x$y\n',
    stderr: '',
  });
  expect(dstack('run --sealed-env .sealed-env --service web printenv A')).toMatchObject({ status: 1, stdout: '' });

  p.write('system/apps/web/.sealed-env', 'earlier');
  expect(dstack('env seal --compose system/apps/web/app-compose.json').stderr).toContain(
    '.sealed-env was not replaced',
  );

  p.write('.env', 'D=one');
  expect(dstack('env seal')).toMatchObject({ status: 1, stderr: expect.stringContaining('breaks the rule "D: int?"') });

  // The longest entry that Linux passes to a program.
  p.write('.env', `A=1\nB=${'b'.repeat(131_070)}`);
  expect(dstack('env seal')).toMatchObject({ status: 2, stderr: expect.stringContaining('B is too long') });
  p.write('.env', `A=1\nB=${'b'.repeat(131_069)}`);
  expect(JSON.parse(dstack('env seal --legacy --json').stdout)).toMatchObject({
    hostFile: '.encrypted-env',
    warnings: [expect.stringContaining('demands a value of D'), expect.stringContaining('an earlier .sealed-env')],
  });
  expect(dstack('run --sealed-env .encrypted-env printenv B').stdout).toHaveLength(131_070);

  // The image of the real system gives its files away where that system is unknown.
  await p.init({ osImage, rootCa: newRoot(), force: true, keepPrevious: true, appId: p.expected().appId });
  expect(p.expected().kmsRoots).toHaveLength(1);
  expect(dstack('env seal')).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('no kms_url under [production]'),
  });
  const { kmsUrl } = JSON.parse(p.read('system/system.json')) as { kmsUrl: string };
  p.write('dstack-app.toml', `public_logs = true\n[production]\nkms_url = "${kmsUrl}"`);
  expect(dstack('env seal')).toMatchObject({ status: 1, stderr: expect.stringMatching(/root|pin|trust/) });
  expect(dstack('init -o dev').status).toBe(0);
  expect(dstack('env seal --compose dev/app-compose.json')).toMatchObject({
    status: 1,
    stderr: expect.stringContaining('of production'),
  });
  expect(dstack('env seal --compose dev/app-compose.json -o dev/.sealed-env').status).toBe(0);
});

it.each([
  [{}, '', 1],
  [{ environment: ['URL=db://${PASSWORD}@db'] }, '', 0],
  [{ environment: ['SECRETS_VERSION'] }, '', 0],
  [{}, 'docker compose down', 0],
])('says whether a container with %j and the script "%s" keeps an old secret', (keys, script, count) => {
  const document = {
    services: { db: { image: 'a', secrets: ['a'], ...keys } },
    secrets: { a: { environment: 'PASSWORD' } },
  };
  const members = { name: 'a', manifest_version: 2, runner: 'docker-compose', pre_launch_script: script };
  const compose = parseAppCompose(
    Buffer.from(JSON.stringify({ ...members, docker_compose_file: JSON.stringify(document) })),
  );
  expect([
    ...keptFileWarnings(
      compose,
      new Map([
        ['PASSWORD', 'new'],
        ['SECRETS_VERSION', '2'],
      ]),
    ),
  ]).toHaveLength(count);
});

it.each(['utf8', 'latin1', 'utf16le'] as const)('does not write over a file of secrets in %s', async (encoding) => {
  const p = await project({ 'compose.yaml': COMPOSE, '.env': 'A=1' });
  await p.init({ osImage, rootCa: newRoot() });
  const secrets = Buffer.from(`# ${'Zürich '.repeat(10)}\nPASSWORD=hunter2\n`, encoding);
  writeFileSync(p.at('other.env'), secrets);
  const options = { compose: p.at('app-compose.json'), legacy: false, output: p.at('other.env') };
  await expect(sealFile(p.at('.env'), options, io())).rejects.toEqual(
    refusedWith('REFUSED', 'is no sealed environment'),
  );
  expect(readFileSync(p.at('other.env'))).toEqual(secrets);
});

it.each<[string, { members?: object; env?: string; output?: string }]>([
  ['only a KMS has a key to seal to', { members: { key_provider: 'local', kms_enabled: false } }],
  ['pins no KMS in key_provider_id', { members: { key_provider_id: '' } }],
  ['does not list its hash', { members: { name: 'other' } }],
  ['.env sets no variable', { env: '# A=1' }],
  ['--output must name a file', { output: '-' }],
  ['name it .sealed-env, or add --legacy', { output: '.encrypted-env' }],
  ['--kms-url is missing', {}],
])('seals nothing, and says: %s', async (reason, { members, env = 'A=1', output }) => {
  const p = await project({ 'compose.yaml': COMPOSE, '.env': env });
  await p.init({ osImage, rootCa: newRoot() });
  p.write('app-compose.json', JSON.stringify({ ...p.members(), ...members }));
  const options = { compose: p.at('app-compose.json'), legacy: false, output: output ?? p.at('.sealed-env') };
  await expect(sealFile(p.at('.env'), options, io())).rejects.toEqual(refusedWith('USAGE', reason));
  expect(p.has('.sealed-env')).toBe(false);
});
