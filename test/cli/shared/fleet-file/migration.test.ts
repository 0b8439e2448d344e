import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { applyFleet } from '../../../../src/cli/fleet/commands.ts';
import { readMachines } from '../../../../src/cli/fleet/folder/machines.ts';
import { outdatedMachines } from '../../../../src/cli/fleet/machines/machines.ts';
import { describeAndList } from '../../../support/fleet/describe-and-list.ts';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { migrate, migratedInputs, withoutRemovedSettings } from '../../../../src/cli/shared/fleet-file/migration.ts';
import { saveRoot } from '../../../../src/cli/shared/fleet-folder/roots.ts';
import { PRODUCTION_FLEET, writeFleet } from '../../../support/fleet/production-file.ts';

const migrated = (text: string): string => String(migrate(text, parse(text))?.text);
const coreAfter = (core: string): unknown => parse(migrated(`version = 1\n[settings.core]\n${core}`))['settings'];
const CHAIN = 'auth_api.type = "chain"';

it.each(['', 'version = 3', 'version = "2"'])('leaves a file with "%s" alone', (text) => {
  expect(migrate(text, parse(text))).toBeNull();
});

it.each(['\n', '\r\n'])('keeps every other line and every comment, with the line end %j', (end) => {
  const before = `# Ours.
version = 2 # since June
[settings.core]
site_name = """
accept = ["#1"]"""
accept = [
  "unpinned-policy", # until the audit
  "gcp-vtpm",
]

# Last.
[[replica]]
version = 'stays'
`.replaceAll('\n', end);
  const after = `# Ours.
# since June
[settings.core]
site_name = """
accept = ["#1"]"""
auth_api.insecure_allow_public_cas = true
# until the audit

# Last.
[[replica]]
version = 'stays'
`.replaceAll('\n', end);
  expect(migrate(before, parse(before))).toEqual({
    text: after,
    changes: [
      expect.stringMatching(/^Removed version: \w/),
      expect.stringMatching(/^Removed settings\.core\.accept: \w/),
      expect.stringMatching(/^Set settings\.core\.auth_api\.insecure_allow_public_cas = true: .*"unpinned-policy"/),
    ],
  });
});

it.each([
  'settings.core.accept = ["unpinned-policy"]\nsettings.core.auth_api.webhook.url = "u"',
  'settings = { core = { accept = ["unpinned-policy"], auth_api.webhook.url = "u" } }',
  '[settings]\ncore = { "accept" = ["unpinned-policy"], auth_api = { webhook = { url = "u" } } }',
  '[settings.core]\n"accept" = ["unpinned-policy"]\nauth_api = { webhook = { url = "u" } }',
  '[settings.core]\naccept = ["unpinned-policy"]\n[settings.core.auth_api]\nwebhook.url = "u"',
  '[settings.core.auth_api.webhook]\nurl = "u"\n[settings.core]\naccept = ["unpinned-policy"]',
])('migrates every way to write the tables: %j', (tables) => {
  expect(parse(migrated(`version = 2\n${tables}`))).toEqual({
    settings: { core: { auth_api: { webhook: { url: 'u' }, insecure_allow_public_cas: true } } },
  });
});

it.each([
  ['accept = ["plain-http-policy"]\nauth_api.webhook.url = "HTTP://a"', 'auth_api.insecure_allow_http'],
  [`accept = ["shared-chain-ca"]\n${CHAIN}`, 'auth_api.insecure_allow_public_cas'],
  [`accept = ["single-chain-endpoint"]\n${CHAIN}`, 'auth_api.insecure_allow_few_providers'],
  ['accept = ["snp-revocation-optional"]\nsev_snp_key_release = true', 'attestation.insecure_skip_amd_revocation'],
  ['auth_api.chain.insecure_allow_http = true', 'auth_api.insecure_allow_http'],
  ['accept = ["no-self-authorization"]\nenforce_self_authorization = false', 'insecure_skip_self_authorization'],
])('names the weak choice of %j', (core, key) => {
  const settings = coreAfter(core);
  expect(settings).toHaveProperty(`core.${key}`, true);
  expect(JSON.stringify(settings).match(/insecure_|accept|enforce/g)).toEqual(['insecure_']);
});

it.each([
  'accept = ["plain-http-policy"]',
  'accept = ["plain-http-policy"]\nauth_api.webhook.url = "https://a"',
  'accept = ["unpinned-policy"]\nauth_api.webhook.ca = "pem"',
  `accept = ["unpinned-policy"]\n${CHAIN}`,
  'accept = ["shared-chain-ca", "single-chain-endpoint", "snp-revocation-optional", "no-self-authorization"]',
  'accept = "unpinned-policy"',
  'accept = ["gcp-vtpm"]\nauth_api.webhook.url = "http://a"',
  'auth_api.chain.insecure_allow_http = false',
])('makes no weak choice of %j', (core) => {
  expect(JSON.stringify(coreAfter(core))).not.toMatch(/insecure_|accept|enforce/);
});

it.each([
  ['gcp_tdx_key_release = true\ngcp_projects = ["1"]', { gcp_projects: ['1'] }, 2],
  ['gcp_projects = ["1"]', { gcp_projects: ['1'] }, 1],
  ['gcp_tdx_key_release = false\ngcp_projects = ["1"]', {}, 3],
  ['gcp_tdx_key_release = false', {}, 2],
])('opens no gate for GCP that was closed: %j', (core, after, changes) => {
  expect(coreAfter(core)).toEqual({ core: after });
  const text = `version = 1\n[settings.core]\n${core}`;
  expect(migrate(text, parse(text))?.changes).toHaveLength(changes);
});

it("gives an old machine's inputs and settings the same changes", () => {
  const kept = { 'machine.cpus': '4' };
  expect(migratedInputs({ ...kept, version: '2', 'settings.core.accept': '["unpinned-policy"]' })).toEqual({
    ...kept,
    'settings.core.auth_api.insecure_allow_public_cas': 'true',
  });
  const text = '[core]\nprofile = "strict-3"\naccept = []\nhandover = "window"\n';
  expect(withoutRemovedSettings(text, parse(text))).toBe('[core]\nhandover = "window"\n');
});

/** A folder whose kms-a was described under `version`, and whose first root exists. */
async function oldFolder(edit = (text: string): string => text): Promise<string> {
  const file = writeFleet();
  const fleet = readFleetFile(file);
  await saveRoot(fleet, 0, { ca_pubkey: '', k256_pubkey: `02${'11'.repeat(32)}`, attestation: '' });
  await describeAndList({ fleet, without: [], say: () => undefined }, fleet.replicas.slice(0, 1));
  const record = join(fleet.directory, 'machines/kms-a/machine.json');
  const { hasSafeDefaults: _new, inputs, ...rest } = JSON.parse(readFileSync(record, 'utf8'));
  writeFileSync(record, JSON.stringify({ ...rest, inputs: { ...inputs, version: '2' } }));
  writeFileSync(file, `version = 2\n${edit(PRODUCTION_FLEET)}`);
  return file;
}

const describeAll = (file: string): Promise<void> => {
  const fleet = readFleetFile(file);
  return describeAndList({ fleet, without: [], say: () => undefined }, fleet.replicas);
};

it('calls an old machine outdated, and gives no new one its image', async () => {
  const file = await oldFolder();
  expect([...outdatedMachines(readFleetFile(file))]).toEqual([['kms-a', []]]);
  await expect(describeAll(file)).rejects.toThrow('kms-b would not start: it has the image of kms-a');
  writeFileSync(file, readFileSync(file, 'utf8').replace('d1d1', 'd2d2'));
  await describeAll(file);
  expect([...outdatedMachines(readFleetFile(file))]).toEqual([['kms-a', ['machine.image']]]);
});

it('opens the file of a fleet without a pinned CA, and describes no machine from it', async () => {
  const file = await oldFolder((text) => text.replace(/^auth_api.webhook.ca.*\n/m, '').replace('d1d1', 'd2d2'));
  await expect(describeAll(file)).rejects.toThrow(/line \d+: settings\.core\.auth_api.*insecure_allow_public_cas/);
  expect(readMachines(readFleetFile(file))).toHaveLength(1);
});

it('rewrites the file once, with its permissions, and prints that', async () => {
  const file = writeFleet('version = 1 # ours\n');
  chmodSync(file, 0o600);
  const apply = async (): Promise<string> => {
    const said: string[] = [];
    await applyFleet({ file, without: [] }, (line) => said.push(line));
    return said.join('\n');
  };
  expect(await apply()).toMatch(/^Migrated .*\n {2}Removed version/);
  expect([readFileSync(file, 'utf8'), statSync(file).mode & 0o777]).toEqual(['# ours\n', 0o600]);
  expect(await apply()).not.toContain('Migrated');
});
