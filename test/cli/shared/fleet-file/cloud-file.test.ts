// The tables [gcp], [timelock] and [app.<name>] of fleet.toml.
import { dirname, join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { expect, it } from 'vitest';
import { kmsUrlsOf } from '../../../../src/cli/shared/fleet-file/cloud-file.ts';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { savePin, saveProjectNumber } from '../../../../src/cli/shared/fleet-folder/cloud.ts';
import { certificatePem } from '../../../../src/lib/x509/pem.ts';
import { PRODUCTION_FLEET, writeFleet } from '../../../support/fleet/production-file.ts';
import { certificate, extension, testKey } from '../../../support/mini-ca.ts';
import { refusedWith } from '../../../support/refused-with.ts';

const [TIMELOCK, ID] = ['12'.repeat(20), '34'.repeat(20)];
const PROVIDERS = ['a.example', 'b.example', 'c.example'];
const caOf = (subject: string): string =>
  certificatePem(certificate({ subject, key: testKey(subject), extensions: [extension.ca()] }).der);
const holder = async (name: string): Promise<string> =>
  `{ name = "${name}", recipient = "${await identityToRecipient(await generateX25519Identity())}" }`;

const CLOUD_FLEET = `[gcp]
project = "my-kms"
domain = "example.com"
allow_from = ["203.0.113.7"]

[timelock]
address = "0x${TIMELOCK}"
delay = "48h"

[machine]
image = "registry.example.com/dstack-kms@sha256:${'d1'.repeat(32)}"
os_image = "dstack-0.6.9"

[settings.core]
auth_api.type = "chain"
auth_api.chain.chain_id = 8453
auth_api.chain.kms_contract = "0x${'ab'.repeat(20)}"
auth_api.chain.rpc_urls = [${PROVIDERS.map((host) => `{ url = "https://${host}/{key}", key_env = "KEY" }`).join()}]
backup = { threshold = 2, holders = [${await holder('alice')}, ${await holder('bob')}] }

[[replica]]
name = "kms-1"
zone = "us-central1-a"

[app.web]
compose = "web/docker-compose.yaml"
zone = "us-central1-b"

[app.signer]
enclave = "signer.eif"
id = "0x${ID}"
`;

/** With the files that the first `apply` writes. */
async function write(text: string): Promise<string> {
  const file = writeFleet(text);
  const folder = { directory: dirname(file) };
  for (const host of PROVIDERS) await savePin(folder, host, caOf(host));
  await saveProjectNumber(folder, 'my-kms', '1234');
  return file;
}

it('derives the addresses, the names and the project from [gcp]', async () => {
  const fleet = readFleetFile(await write(CLOUD_FLEET));
  expect(fleet).toMatchObject({
    gcp: { project: 'my-kms', number: '1234', allowFrom: ['203.0.113.7/32'] },
    timelock: { address: TIMELOCK, delay: 48 * 3600 },
    rootsUrl: 'https://example.com/roots',
    replicas: [{ url: 'https://kms-1.example.com:12001', admin: 'https://kms-1.example.com:8001' }],
    apps: [
      { name: 'web', kind: 'compose', file: join(fleet.directory, 'web/docker-compose.yaml'), id: null },
      { name: 'signer', kind: 'enclave', file: join(fleet.directory, 'signer.eif'), id: ID, zone: null },
    ],
    settings: { rpc: { alt_names: ['kms-a.example.com', 'kms-b.example.com'] } },
    config: { gcpProjects: ['1234'] },
  });
  expect(kmsUrlsOf(fleet)).toEqual(['https://kms-a.example.com:12001', 'https://kms-b.example.com:12001']);
});

it('takes no number that was saved for another project', async () => {
  expect(readFleetFile(await write(CLOUD_FLEET.replace('my-kms', 'other-kms'))).gcp?.number).toBeNull();
});

it.each([
  ['90s', 90],
  ['30 m', 1800],
  ['2d', 172_800],
])('reads the delay %s', async (text, seconds) => {
  expect(readFleetFile(await write(CLOUD_FLEET.replace('48h', text))).timelock?.delay).toBe(seconds);
});

const ZONE = 'zone = "us-central1-a"';

it.each([
  ['"my-kms"', '"123456789"', 'line 2: gcp.project: must be the id of the project, and not its number'],
  ['project =', 'projekt =', 'line 2: gcp.projekt: is no key of this table'],
  ['"example.com"', '"https://example.com"', 'line 3: gcp.domain: must be a domain'],
  ['"203.0.113.7"', '', 'line 4: gcp.allow_from: must list the address of your workstation'],
  ['203.0.113.7', '0.0.0.0/0', 'line 4: gcp.allow_from.0: must be an IPv4 address, or a range no wider than /16'],
  ['203.0.113.7', '2001:db8::1', 'line 4: gcp.allow_from.0: must be an IPv4 address'],
  [TIMELOCK, '12', 'line 7: timelock.address: '],
  ['"48h"', '"48"', 'line 8: timelock.delay: must be a time such as "48h"'],
  ['"48h"', '"0h"', 'line 8: timelock.delay: must be a time such as "48h"'],
  [/delay.*/, '', 'line 6: timelock.delay: is missing'],
  [/os_image.*/, '', 'line 10: machine.os_image: is missing'],
  [/os_image.*/, '$&\ncpus = 4', 'line 13: machine.cpus: is not for a machine on Google Cloud'],
  ['key_env = "KEY"', 'key_file = "/key"', 'line 18: settings.core.auth_api.chain.rpc_urls: a machine gets no copy'],
  [/backup.*/, '', 'line 14: settings.core.backup: is missing; without holders'],
  ['"kms-1"', '"kms-a"', 'line 22: replica.name: is kept for applications'],
  ['"kms-1"', '"1-kms"', 'line 22: replica.name: must begin with a letter'],
  [ZONE, '', 'line 21: replica.zone: is missing'],
  [ZONE, 'zone = "us-central1"', 'line 23: replica.zone: must be a zone such as'],
  [ZONE, `${ZONE}\nurl = "https://kms.example.com"`, 'line 23: replica.zone: goes without url and admin'],
  [ZONE, `${ZONE}\nadopted = true`, 'line 23: replica.zone: an adopted replica has url and admin'],
  [/\[gcp][^]*?]\n/, '\n\n\n\n', 'line 23: replica.zone: needs the table [gcp]'],
  ['app.web', 'app.Web', 'line 25: app.Web: must be 1 to 40 lower-case letters'],
  ['app.web', 'app.kms-1', 'line 25: app.kms-1: a replica has that name too'],
  [/compose.*/, '', 'line 25: app.web: needs compose or enclave'],
  [/compose.*/, '$&\nenclave = "web.eif"', 'line 25: app.web: needs compose or enclave'],
  ['compose =', 'compos =', 'line 26: app.web.compos: is no key of this table'],
  [/compose.*/, `$&\nid = "${ID}"`, 'line 32: app.signer.id: another application has that id'],
  [ID, '34', 'line 31: app.signer.id: '],
])('names line and cause when %s becomes %s', async (before, after, fault) => {
  const file = await write(CLOUD_FLEET.replace(before, after));
  expect(() => readFleetFile(file)).toThrow(refusedWith('USAGE', fault));
});

it('takes a timelock only with a chain', () => {
  const file = writeFleet(`${PRODUCTION_FLEET}\n[timelock]\naddress = "${TIMELOCK}"\ndelay = "1h"\n`);
  expect(() => readFleetFile(file)).toThrow(refusedWith('USAGE', 'timelock: needs a policy on a chain'));
});
