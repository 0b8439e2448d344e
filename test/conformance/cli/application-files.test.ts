import { cpSync, readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { developmentShell } from '../../support/cli/development-shell.ts';
import { newRoot, project } from '../../support/cli/project.ts';
import { capturePath, captureText } from '../../support/conformance.ts';

const OPTIONS = { rootCa: newRoot(), osImage: ['cd'.repeat(32)] };
const composeText = (name: string): string => captureText(`application-files/compose/${name}.yaml`);

const WARNINGS: Record<string, RegExp[]> = {
  clean: [],
  'inline-pinned': [],
  'renamed-variable': [],
  'inline-unpinned': [/example\/base:1 has no digest/],
  'password-in-clear': [/^(?!.*horse).*POSTGRES_PASSWORD.*public/],
  'relative-mount': [/\.\/app is not measured, and is not on the machine/],
  'secret-from-file': [/\.\/db-password.txt is not measured, and is not on the machine/],
  'variable-as-entry': [/EXTRA.*name and the value/],
  'variable-in-config': [/GREETING.*file/, /second boot/],
  'variable-in-dockerfile': [/GREETING.*dockerfile_inline/],
  'variable-in-healthcheck': [/PORT.*runs.*healthcheck/],
  'variable-in-node-options': [/anybody can seal OPTIONS.*loads code/],
  'variable-in-privileged': [/DEBUG.*privileged/],
  'variable-of-docker': [/Compose takes DOCKER_HOST from the machine/],
};
const REFUSALS = {
  'misspelt-key': 'enviroment',
  'no-image': 'neither image nor build',
  'open-brace': 'closing brace',
  'two-documents': 'second YAML document',
  'undefined-volume': 'uses data',
};
const ENV_FILES: Record<string, [status: number, stderr: RegExp]> = {
  clean: [0, /^$/],
  backticks: [0, /DB_PASSWORD.*backticks.*single quotes/],
  default: [0, /DB_PASSWORD.*expand.*single quotes/],
  reference: [0, /DATABASE_URL.*expand.*single quotes/],
  'two-dollars': [0, /DB_PASSWORD.*expand.*single quotes/],
  colon: [2, /write =/],
  'dotted-name': [2, /letters.*digits and underscores/],
  'escaped-quote': [2, /backslash/],
};

it('knows every case', () => {
  const names = (folder: string): string[] =>
    readdirSync(capturePath(`application-files/${folder}`)).map((name) => name.replace(/\.\w+$/, ''));
  expect(new Set(names('compose'))).toEqual(new Set(Object.keys({ ...WARNINGS, ...REFUSALS })));
  expect(new Set(names('env'))).toEqual(new Set(Object.keys(ENV_FILES)));
});

it.each(Object.entries(WARNINGS))('warnings of %s', async (name, patterns) => {
  const p = await project({ 'compose.yaml': composeText(name) });
  const outcome = await p.init({ ...OPTIONS, output: p.at('production') }).then(
    () => 'written',
    ({ code }) => code,
  );
  expect(outcome).toBe(/^variable-(?!of-docker)|unpinned/.test(name) ? 'REFUSED' : 'written');
  p.enterDevelopment('ee'.repeat(32));
  expect((await p.init()).warnings).toEqual(patterns.map((pattern) => expect.stringMatching(pattern)));
});

it.each(Object.entries(REFUSALS))('refuses %s', async (name, reason) => {
  const p = await project({ 'compose.yaml': composeText(name) });
  await expect(p.init(OPTIONS)).rejects.toMatchObject({ code: 'USAGE', message: expect.stringContaining(reason) });
});

it('refuses the variables in a health check and in a configuration file', async () => {
  const p = await project({ 'compose.yaml': captureText('assumptions/silent-variables.compose.yaml') });
  await expect(p.init(OPTIONS)).rejects.toThrow(/seal PORT.*\n.*seal KEY/);
});

it('seals, runs and upgrades', { timeout: 120_000 }, async () => {
  const p = await project({ 'compose.yaml': composeText('clean') });
  const dstack = await developmentShell(p.folder);
  const copy = (source: string, name: string): string => (
    cpSync(capturePath(source), p.at(name), { recursive: true }),
    p.at(name)
  );
  expect(dstack('init', copy('application-files/override', 'a')).stderr).toContain('compose.override.yaml is left out');
  expect(dstack('init', copy('application-files/two-names', 'b')).stderr).toContain('took compose.yaml');

  expect(dstack('init')).toMatchObject({ status: 0, stderr: '' });
  for (const [name, [status, stderr]] of Object.entries(ENV_FILES)) {
    p.write('.env', captureText(`application-files/env/${name}.env`));
    const result = dstack('env seal');
    expect(result).toMatchObject({ status, stderr: expect.stringMatching(stderr) });
    expect(result.stdout + result.stderr).not.toMatch(/horse|pa\$/);
    if (name === 'clean') expect(dstack('run --sealed-env .sealed-env printenv DB_PASSWORD').stdout).toBe('pa$$word\n');
  }

  const written = copy('reports/init', 'c');
  const before = JSON.parse(p.read('c/app-compose.json')) as Record<string, string>;
  expect(dstack('env seal example.env', written).stderr).toContain('allowed_envs in dstack-app.toml');
  p.write(
    'c/dstack-app.toml',
    'allowed_envs = ["DSTACK_DOCKER_PASSWORD"]\ninsecure_unmeasured = ["services.app.image"]',
  );
  expect(
    dstack(
      `init --force --app-id ${'a1'.repeat(20)} --root-ca ${before['key_provider_id']} --os-image ${'ab'.repeat(32)}`,
      written,
    ).status,
  ).toBe(0);
  expect(JSON.parse(p.read('c/app-compose.json'))).toMatchObject({
    ...before,
    allowed_envs: ['DSTACK_DOCKER_PASSWORD', 'DSTACK_DOCKER_USERNAME'],
  });
});

it('runs a program with the variables that the Compose file renames', { timeout: 120_000 }, async () => {
  const p = await project({ 'compose.yaml': composeText('renamed-variable'), '.env': 'DB_PASSWORD=horse' });
  const dstack = await developmentShell(p.folder);
  for (const command of ['init', 'env seal']) expect(dstack(command).status).toBe(0);
  expect(dstack('run --sealed-env .sealed-env printenv TOKEN DATABASE_URL LOG').stdout).toBe(
    'horse\npostgres://app:horse@db/app\ninfo\n',
  );
});
