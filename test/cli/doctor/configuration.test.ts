import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { checkConfig } from '../../../src/cli/config/check.ts';
import { messageChain } from '../../../src/lib/errors/base.ts';
import type { DirectoryOptions } from '../../support/agent-directory.ts';
import { fixtureFile } from '../../support/agent-fixture.ts';
import { CLOSED, doctor, site } from '../../support/cli/doctor.ts';

interface Fault {
  readonly files?: DirectoryOptions;
  readonly core?: Record<string, unknown>;
  /** Content and mode of the keys file. */
  readonly keys?: readonly [string, number];
}

const FROM_FILE = { provisioning: { source: 'file' } };
const UNPINNED = { compose: { key_provider_id: '' } };
/** Of another KMS, which is away. They name no epochs. */
const FOREIGN_KEYS = JSON.stringify({
  ...JSON.parse(String(fixtureFile('appkeys.json'))),
  key_provider: { Kms: { url: `https://${CLOSED}/prpc`, pubkey: 'ab', tmp_ca_key: '', tmp_ca_cert: '' } },
});

async function siteWith({ files, core, keys }: Fault) {
  const made = await site(files, core);
  if (keys !== undefined) {
    writeFileSync(made.directory.keysFile, keys[0]);
    chmodSync(made.directory.keysFile, keys[1]);
  }
  return made;
}

const outcome = (work: Promise<unknown>): Promise<string> => work.then(() => 'ok', messageChain);

it.each<[string, Fault]>([
  ['no KMS is pinned', { files: UNPINNED }],
  ['are different', { core: { provisioning: { key_provider_id: 'ab' } } }],
  ['No KMS URLs are set', { files: { kmsUrls: [] } }],
  ['must be https', { files: { kmsUrls: ['localhost:1'] } }],
  ['keys.json: ENOENT', { core: FROM_FILE }],
  ['app keys is not valid JSON', { core: FROM_FILE, keys: ['junk', 0o600] }],
  ['has mode 0666', { core: FROM_FILE, keys: [FOREIGN_KEYS, 0o666] }],
  ['Unexpected key provider id', { core: FROM_FILE, keys: [FOREIGN_KEYS, 0o600] }],
  ['no-compose.json', { core: { compose_file: '/nowhere/no-compose.json' } }],
  ['no-sys.json', { core: { sys_config_file: '/nowhere/no-sys.json' } }],
  ['no-root.pem', { core: { root_ca: { tdx: '/nowhere/no-root.pem' } } }],
  ['no-collateral.json', { core: { collateral_file: '/nowhere/no-collateral.json' } }],
])('doctor, config check and the start all say: %s', async (reason, fault) => {
  const { config, startAgent } = await siteWith(fault);
  expect(await doctor({ config })).toMatchObject({
    status: 1,
    mend: { subject: 'configuration', says: expect.stringContaining(reason) },
  });
  expect(await outcome(checkConfig('agent', config, {}))).toContain(reason);
  expect(await outcome(startAgent())).toContain(reason);
});

it('a k256_pubkey as the pin is named, and the KMS is not blamed', async () => {
  const { config, startAgent } = await site({ compose: { key_provider_id: `02${'ab'.repeat(32)}` } });
  const reason = /k256_pubkey.*set it to ca_pubkey/;
  expect(await outcome(checkConfig('agent', config, {}))).toMatch(reason);
  await startAgent();
  expect(await doctor({ config })).toMatchObject({
    status: 1,
    mend: { subject: 'configuration', says: expect.stringMatching(reason) },
    statuses: { KMS: 'warning' },
  });
});

it('files that this user cannot use do not fail a working agent, and stay out of the report', async () => {
  const { config, directory, at, startAgent } = await site({}, { provisioning: { write_keys_file: true } });
  await startAgent();
  chmodSync(directory.keysFile, 0o666);
  const { status, statuses, says } = await doctor({ config, report: at('report.json') });
  expect([status, statuses['configuration']]).toEqual([0, 'warning']);
  expect(says('configuration')).toContain('has mode 0666');
  expect(JSON.parse(readFileSync(at('report.json'), 'utf8')).checks[0]).toEqual({
    subject: 'configuration',
    status: 'warning',
  });
});

it('only the start changes the mode of the keys file', async () => {
  const { config, directory, startAgent } = await siteWith({ files: UNPINNED, keys: [FOREIGN_KEYS, 0o644] });
  const mode = (): number => statSync(directory.keysFile).mode & 0o777;
  expect((await doctor({ config })).says('configuration')).toContain('other users can read');
  await checkConfig('agent', config, {});
  expect(mode()).toBe(0o644);
  await startAgent();
  expect(mode()).toBe(0o600);
});

it('an agent that cannot learn the epochs of its keys gets a warning', async () => {
  const { config, startAgent } = await siteWith({ files: UNPINNED, keys: [FOREIGN_KEYS, 0o600] });
  await startAgent();
  const { statuses, says } = await doctor({ config });
  expect([statuses['agent'], says('agent')]).toEqual(['warning', expect.stringContaining('no KMS has told them')]);
});
