// Each format that users edit gives the same values however UTF-8 was saved, and is refused by name in another encoding.
import { execSync } from 'node:child_process';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { readRoot } from '../../src/attestation/roots/given-roots.ts';
import { readIdentities } from '../../src/cli/kms/backup/inputs.ts';
import { readNamed } from '../../src/cli/run-command.ts';
import { readDockerCompose } from '../../src/cli/shared/compose/docker-compose.ts';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { readAppCompose, readExpectIn } from '../../src/cli/shared/project/project.ts';
import { readSettings } from '../../src/cli/shared/project/settings.ts';
import { parseAgentConfig } from '../../src/guest-agent/config/agent-config.ts';
import { parseKmsConfig } from '../../src/kms/config/kms-config.ts';
import { joinCredentials } from '../../src/kms/roots/join-credentials.ts';
import { readJsonFile } from '../../src/lib/config/json-file.ts';
import { loadConfigFile } from '../../src/lib/config/load-file.ts';
import { parseDotenv } from '../../src/lib/encoding/dotenv.ts';
import { messageChain } from '../../src/lib/errors/base.ts';
import { passwordOf } from '../../src/policy-service/database/password.ts';
import { parseVerifierConfig, readVerifierConfig } from '../../src/verifier/config/verifier-config.ts';
import { PRODUCTION_FLEET, writeFleet } from '../support/fleet/production-file.ts';
import { requireProgram } from '../support/require-program.ts';

const HASH = 'ab'.repeat(32);
const LOGIN = { host: 'db.example.com', port: 5432, database: 'policy', user: 'alice' };
const io = { readFile: async (path: string) => readFileSync(path), now: () => 0, out() {}, err() {} };
const vector = (name: string): string => readFileSync(new URL(`../vectors/${name}`, import.meta.url), 'utf8');
const json = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;

type Format = readonly [name: string, text: string, read: (path: string) => unknown, expected: object];

const APP_COMPOSE: Format = [
  'app-compose.json',
  json({ manifest_version: 2, name: 'Zürich', runner: 'docker-compose', public_logs: true }),
  (path) => ({ ...readAppCompose(path), hash: null, text: null }),
  { name: 'Zürich', publicLogs: true },
];

const FORMATS: readonly Format[] = [
  [
    'kms.toml',
    '# Zürich\n[rpc]\nport = 8443\n\n[core]\nsite_name = "Zürich"\nhandover = "off"\nauth_api.file.path = "/policy.json"\n',
    (path) => parseKmsConfig(loadConfigFile(path), path),
    { siteName: 'Zürich' },
  ],
  [
    'agent.toml',
    '[default]\nlog_level = "warn"\n\n[default.core]\ncompose_file = "/Zürich.json"\n\n[external]\nport = 8091\n',
    (path) => parseAgentConfig(loadConfigFile(path), path),
    { logLevel: 'warn', core: { composeFile: '/Zürich.json' } },
  ],
  [
    'dstack-verifier.toml',
    'address = "0.0.0.0"\nport = 8081\n\n[attestation]\ncollateral_cache_dir = "/Zürich"\n',
    (path) => parseVerifierConfig(readVerifierConfig(path, {})),
    { port: 8081 },
  ],
  ['fleet.toml', PRODUCTION_FLEET, readFleetFile, { replicas: [{ name: 'kms-a' }, { name: 'kms-b' }] }],
  [
    'dstack-app.toml',
    `insecure_unmeasured = ["services.web.volumes"]\npublic_logs = false\n\n[production]\nos_images = ["${HASH}"]\n`,
    (path) => readSettings(dirname(path)),
    { insecureUnmeasured: ['services.web.volumes'], members: { public_logs: false } },
  ],
  [
    'policy.json',
    json({ osImages: [HASH], kms: { mrAggregated: [HASH], allowAnyDevice: true } }),
    (path) => readJsonFile(path).json,
    { osImages: [HASH], kms: { allowAnyDevice: true } },
  ],
  [
    'expect.json',
    json({ version: 1, composeHashes: [HASH], gpus: 2 }),
    (path) => readExpectIn(dirname(path)),
    { composeHashes: [HASH], gpus: 2 },
  ],
  [
    '.env',
    "# Zürich\nCITY='Zürich #1'\nPASSWORD=pass#word\n",
    (path) => Object.fromEntries(readNamed(path, () => parseDotenv(readFileSync(path)))),
    { CITY: 'Zürich #1', PASSWORD: 'pass#word' },
  ],
  [
    'docker-compose.yaml',
    'services:\n  web:\n    image: nginx\n    ports:\n      - "8080:80"\n    environment:\n      CITY: Zürich\n',
    (path) => readNamed(path, () => readDockerCompose(readFileSync(path))).document,
    { services: { web: { ports: ['8080:80'], environment: { CITY: 'Zürich' } } } },
  ],
  [
    'root.pem',
    vector('evidence/roots/tdx.pem'),
    (path) => ({ der: Buffer.from(readRoot(readFileSync(path), path).raw).toString('base64') }),
    { der: vector('evidence/roots/tdx.pem').replaceAll(/-----.*|\n/g, '') },
  ],
  ['token', `${HASH}\n`, (path) => joinCredentials({ joinTokenFile: path }), { token: HASH }],
  [
    'pgpass',
    '*:*:policy:alice:Zürich\\:1\n',
    async (path) => ({ password: await passwordOf(LOGIN, { PGPASSFILE: path }) }),
    { password: 'Zürich:1' },
  ],
  [
    'identities.txt',
    vector('backup/identities.txt'),
    (path) => readIdentities(path, io),
    Array.from(vector('backup/identities.txt').matchAll(/age1\w+/g), ([recipient]) => ({ recipient })),
  ],
];

/** The folder has the files that `fleet.toml` names. */
async function outcomeOf([name, , read]: Format, content: string | Buffer): Promise<unknown> {
  const path = join(dirname(writeFleet()), name);
  writeFileSync(path, content);
  chmodSync(path, 0o600);
  return read(path);
}

describe.each([...FORMATS, APP_COMPOSE].map((format) => [format[0], format] as const))('%s', (name, format) => {
  const [, text, , expected] = format;
  const windows = text.replaceAll('\n', '\r\n');

  it('has its values in every form of UTF-8', async () => {
    const marked = format === APP_COMPOSE ? [] : [`\ufeff${text}`, `\ufeff${windows.trimEnd()}`];
    for (const saved of [text, windows, text.trimEnd(), `\r\n${windows}\r\n`, ...marked])
      expect(await outcomeOf(format, saved), JSON.stringify(saved)).toMatchObject(expected);
  });

  it('is refused by its name in another encoding', async () => {
    const utf16 = Buffer.from(`\ufeff${windows}`, 'utf16le');
    for (const saved of [utf16, utf16.subarray(2), Buffer.from(utf16).swap16(), Buffer.from(`${text}# é`, 'latin1')])
      expect(await outcomeOf(format, saved).catch(messageChain)).toMatch(new RegExp(`${name} .*save it as UTF-8`));
  });
});

it('an app-compose.json may have no byte order mark, which its hash would cover', async () => {
  await expect(outcomeOf(APP_COMPOSE, `\ufeff${APP_COMPOSE[1]}`)).rejects.toThrow('begins with a byte order mark');
});

it('the step of the changelog converts a policy from UTF-16', (context) => {
  requireProgram(context, 'iconv');
  const cwd = dirname(writeFleet());
  const step = /^iconv .*policy\.json$/m.exec(readFileSync(new URL('../../CHANGELOG.md', import.meta.url), 'utf8'));
  writeFileSync(join(cwd, 'policy.json'), '\ufeff{"gatewayAppId":"é"}\r\n', 'utf16le');
  execSync(String(step?.[0]), { cwd });
  expect(readJsonFile(join(cwd, 'policy.json')).json).toEqual({ gatewayAppId: 'é' });
});
