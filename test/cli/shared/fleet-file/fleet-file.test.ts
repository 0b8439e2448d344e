import { join } from 'node:path';
import { expect, it } from 'vitest';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { PRODUCTION_FLEET, PROVIDER, writeFleet } from '../../../support/fleet/production-file.ts';

const SITE = 'site_name = "ours"';

it('reads paths from the folder of the file, and lets a replica override the shape', () => {
  const fleet = readFleetFile(writeFleet(`${PRODUCTION_FLEET.replace(':12001', ':12001/')}machine.memory = "8 GB"\n`));
  expect(fleet.policy).toBe(join(fleet.directory, 'policy.json'));
  expect(fleet.replicas).toMatchObject([
    { name: 'kms-a', url: 'https://kms-a.example.com:12001', isAdopted: false, shape: { cpus: 4, memory: 4096 } },
    { name: 'kms-b', shape: { cpus: 4, memory: 8192 } },
  ]);
  expect(fleet.config).toMatchObject({ siteName: 'ours', attestation: { insecureAllowExternalTrustAnchors: false } });
});

it('needs no machine, settings or admin port for adopted replicas', () => {
  const file = writeFleet('[[replica]]\nname = "old"\nurl = "https://[::1]:8000"\nadopted = true');
  expect(readFleetFile(file).replicas).toMatchObject([{ url: 'https://[::1]:8000', admin: null, isAdopted: true }]);
});

it.each([
  [/#.*/, 'version = 3', 'line 1: version: is no key'],
  ['policy.json', 'other.json', 'line 2: policy: '],
  ['policy =', 'polcy =', 'line 2: polcy: is no key of this table'],
  [/@sha256:\w+/, ':latest', 'line 5: machine.image: must end in @sha256'],
  ['cpus = 4', 'cpus = four', 'line 8, column'],
  ['cpus = 4', 'cpu = 4', 'line 8: machine.cpu: is no key'],
  ['cpus = 4', 'simulated = true', 'line 8: machine.simulated: is only for'],
  ['"4G"', '"4096"', 'line 9: machine.memory: must be a size'],
  ['qemu = "9.2.1"', '', 'line 4: machine.qemu: is missing'],
  [PROVIDER, 'sev-snp', 'line 12: settings.core.sev_snp_key_release: must be true'],
  ['https://policy', 'https://me:hunter2@policy', 'line 13: settings.core.auth_api.webhook.url: must have no user'],
  [/https(:\/\/policy.*), ca.*/, 'http$1 }', 'line 13: settings.core.auth_api.webhook.url: is plain http'],
  [/auth_api.*/, '', 'line 12: settings.core.auth_api.webhook.url: is missing'],
  [/auth_api.*/, 'auth_api = { type = "file", file.path = "p" }', 'line 13: settings.core.auth_api.type: a guest'],
  [SITE, 'admin.auth_token = "hunter2"', 'line 14: settings.core.admin: is decided for each machine'],
  [SITE, 'auth_api.chain.rpc_urls = [{ url = "https://a:hunter2@b" }]', 'rpc_urls: must have no user'],
  [
    /auth_api.*/,
    `auth_api = { type = "chain", chain = { chain_id = 1, kms_contract = "${'ab'.repeat(20)}", rpc_urls = [{ url = "https://localhost/{key}", key_env = "A" }] } }`,
    'rpc_urls: a described machine on your own host gets no secrets',
  ],
  [SITE, 'audit = 5', 'line 14: settings.core.audit: must be a table'],
  [SITE, 'identity.isuer = "x"', 'line 14: settings.core.identity.isuer: is no key'],
  [SITE, 'accept = ["all"]', 'core.accept'],
  [SITE, 'attestation.collateral_file = "c.json"', 'line 14: settings.core.attestation.collateral_file: a guest'],
  [
    SITE,
    'backup.threshold = 2\nbackup.holders = [\n{ name = "a", recipient = "AGE-SECRET-KEY-hunter2" },\n]',
    'line 15: settings.core.backup.holders.0.recipient: is a secret key',
  ],
  ['"kms-b"', '"kms-a"', 'line 22: replica.name: kms-a is there twice'],
  ['"kms-b"', '"../b"', 'line 22: replica.name: must be'],
  ['https://kms-b', 'http://kms-b', 'line 23: replica.url: must be an address'],
  [/url.*12002"/, '', 'line 21: replica.url: is missing'],
  [/admin.*13002"/, '', 'line 21: replica.admin: is missing'],
  ['13001', '12001', 'line 19: replica.admin: needs another port'],
])('names line and cause when %s becomes %s', (before, after, fault) => {
  const text = PRODUCTION_FLEET.replace(/webhook\.(url.*)\nauth_api\.webhook\.(.*)/, 'webhook = { $1, $2 }').replace(
    before,
    after,
  );
  for (const saved of [text, `\uFEFF${text.replaceAll('\n', '\r\n')}`]) {
    const file = writeFleet(saved);
    expect(() => readFleetFile(file)).toThrow(fault);
    expect(() => readFleetFile(file)).toThrow(
      expect.objectContaining({ code: 'USAGE', message: expect.not.stringContaining('hunter2') }),
    );
  }
});
