import { spawnSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createAgentDirectory } from '../support/agent-directory.ts';
import { DSTACK } from '../support/bin/command.ts';

const [KIB, MIB] = [1024, 1024 * 1024];

/** A command, and the file that it reads. `settings` are those under `core` of the service. */
interface Input {
  readonly command: string;
  readonly file?: string;
  readonly settings?: object;
}

const agent = (settings: object): Input => ({ command: 'config check agent', settings });
const kms = (settings: object, command = 'config check kms'): Input => ({ command, settings });
const INPUTS = {
  'JSON configuration': { command: 'config check kms input' },
  'TOML configuration': { command: 'config check kms input.toml', file: 'input.toml' },
  'compose file': agent({ compose_file: 'input' }),
  'system configuration': agent({ sys_config_file: 'input' }),
  'keys file': agent({ keys_file: 'input' }),
  'root certificate': agent({ insecure_allow_external_trust_anchors: true, root_ca: { tdx: 'input' } }),
  'collateral file': agent({ collateral_file: 'input' }),
  'recorded attestation': agent({ platform: 'fixture', simulator: { attestation_file: 'input' } }),
  'seed file': kms({ evidence: { source: 'development', seed_file: 'input' } }),
  'htpasswd file': kms({ admin: { enabled: true, htpasswd_file: 'input' } }),
  'admin key': kms({ admin: { enabled: true, auth_token: 't'.repeat(20), tls: { key: 'input' } } }),
  'file of the key directory': { ...kms({}), file: 'keys/root-epoch' },
  policy: kms({ auth_api: { type: 'file', file: { path: 'input' } } }, 'kms check -c'),
  'known measurements': kms({ image: { known_measurements: 'input' } }, 'kms check -c'),
  evidence: { command: 'verify input' },
  'standard input': { command: 'verify -' },
  'collateral option': { command: 'verify keys.json --collateral input' },
  'imported collateral': { command: 'collateral import input --cache-dir cache' },
  'audit segment': { command: 'audit verify log', file: 'log/audit-000000000000001.jsonl' },
  checkpoint: { command: 'audit verify . --checkpoint input' },
} satisfies Record<string, Input>;

/** Everything that `kms check` tries stays in the directory of the test. */
const OFFLINE_KMS = {
  cert_dir: 'keys',
  handover: 'off',
  auth_api: { type: 'file', file: { path: 'none' } },
  attestation: { collateral_file: 'none' },
  evidence: { agent_address: 'unix:none' },
};

/** What the command prints, with 256 MiB of heap, when it refuses this text or this number of bytes. */
function refusalOf({ command, file = 'input', settings }: Input, content: string | number): string {
  const directory = createAgentDirectory();
  onTestFinished(() => directory.remove());
  const path = join(directory.path, file);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, typeof content === 'string' ? content : '', { mode: 0o600 });
  if (typeof content === 'number') truncateSync(path, content);
  const args = command.split(' ');
  if (args.includes('agent')) args.push(directory.configFile({ default: { core: settings } }));
  else if (settings !== undefined) {
    writeFileSync(join(directory.path, 'config.json'), JSON.stringify({ core: { ...OFFLINE_KMS, ...settings } }));
    args.push('config.json');
  }
  const stdin = openSync(path, 'r');
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--max-old-space-size=256', DSTACK, ...args], {
    cwd: directory.path,
    stdio: [stdin, 'pipe', 'pipe'],
    encoding: 'utf8',
    timeout: 60_000,
  });
  closeSync(stdin);
  expect([1, 2], stderr.slice(0, 300)).toContain(status);
  return stdout + stderr;
}

type Name = keyof typeof INPUTS;

describe('with 256 MiB of heap', () => {
  it.each<[Name, number]>([
    ['TOML configuration', MIB],
    ['compose file', 50 * MIB],
    ['system configuration', 32 * KIB],
    ['keys file', MIB],
    ['root certificate', 64 * KIB],
    ['collateral file', 24 * MIB],
    ['recorded attestation', 512 * KIB],
    ['seed file', KIB],
    ['htpasswd file', 256 * KIB],
    ['admin key', MIB],
    ['file of the key directory', MIB],
    ['policy', 16 * MIB],
    ['known measurements', 16 * MIB],
    ['evidence', 8 * MIB],
    ['standard input', 232 * MIB],
    ['collateral option', 24 * MIB],
    ['audit segment', 128 * MIB],
    ['checkpoint', 2 * MIB],
  ])('%s is refused above %i bytes', (name, limit) => {
    expect(refusalOf(INPUTS[name], limit + 1)).toMatch(new RegExp(`${limit}|${limit / MIB} MiB`));
  });

  it.each<[Name, string, string, number, string]>([
    ['JSON configuration', '{"a":', '[', 1e6, 'nested deeper'],
    ['TOML configuration', 'a=', '[', 1e6, 'nested'],
    ['TOML configuration', '', 'a.', 5e5, 'dots'],
    ['compose file', '', '[', 5e7, 'nested deeper'],
    ['compose file', '[', '{},', 16e6, 'keys and values'],
    ['compose file', '', ' ', 5e7, 'blanks in a row'],
    ['compose file', '"', '\\n', 25e6, 'escapes in a string'],
    ['policy', '', '[', 16e6, 'nested deeper'],
    ['collateral file', '{"a":', '[', 16e6, 'nested deeper'],
    ['collateral option', '{"a":[', '{},', 5e6, 'keys and values'],
    ['imported collateral', '{"a":', '[', 16e6, 'nested deeper'],
    ['standard input', '{"a":', '[', 8e6, 'nested deeper'],
  ])('%s of %j and %j times %i is refused before it is built', (name, start, part, count, reason) => {
    expect(refusalOf(INPUTS[name], start + part.repeat(count))).toContain(reason);
  });
});
