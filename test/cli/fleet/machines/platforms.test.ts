import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse as parseToml } from 'smol-toml';
import { expect, it, onTestFinished } from 'vitest';
import { parse as parseYaml } from 'yaml';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.js';
import { describeAndList } from '../../../../src/cli/fleet/machines/new-machines.js';
import { allowKms } from '../../../../src/cli/policy/kms-and-roots.js';
import { parseKmsConfig } from '../../../../src/kms/config/kms-config.js';
import { authority, pem } from '../../../support/chain/authorities.js';
import { APP, Operator } from '../../../support/fleet/operator.js';
import { startPractice } from '../../../support/fleet/practice.js';
import { PRODUCTION_FLEET, writeFleet } from '../../../support/fleet/production-file.js';
import { blocksOf } from '../../../support/page.js';

function folderWith(text: string) {
  const file = writeFleet(text);
  const at = (name: string): string => join(dirname(file), name);
  const read = (name: string): string => readFileSync(at(name), 'utf8');
  const describe = async () => {
    const fleet = readFleetFile(file);
    const said: string[] = [];
    await describeAndList({ fleet, without: [], say: (line) => said.push(line) }, fleet.replicas.slice(0, 1));
    const toml: string = parseYaml(read('machines/kms-a/docker-compose.yaml')).configs['kms.toml'].content;
    const config = parseKmsConfig(parseToml(toml), '');
    const inPolicy: unknown = JSON.parse(read('policy.json')).kms.platforms;
    const inExpect: unknown = JSON.parse(read('machines/kms-a/expect.json')).platforms;
    return { said: said.join('\n'), toml, config, inPolicy, inExpect };
  };
  return { at, describe };
}

it('closes the gate of a new fleet, and names its platform', async () => {
  expect(await folderWith(PRODUCTION_FLEET).describe()).toMatchObject({
    config: { gcpTdxKeyRelease: false },
    inPolicy: ['tdx'],
    inExpect: ['tdx'],
  });
});

it("gives a machine the CAs of its chain's endpoints", async () => {
  const pins = new Map(['a', 'b', 'c'].map((name) => [`https://${name}.example`, [pem(authority(name))]]));
  const entries = [...pins].map(([url, [ca]]) => `{ url = "${url}", ca = """\n${ca}""" }`);
  const chain = `{ rpc_urls = [${entries.join(', ')}], kms_contract = "${'ab'.repeat(20)}", chain_id = 1 }`;
  const text = PRODUCTION_FLEET.replace(/^auth_api.*\n.*/m, `auth_api = { type = "chain", chain = ${chain} }`);
  expect((await folderWith(text).describe()).config.authApi).toMatchObject({
    providerCas: pins,
    providerKeys: new Map(),
  });
});

it('writes nothing that dstack-node 0.5 refuses for version 1, and says what stays open', async () => {
  expect(await folderWith(PRODUCTION_FLEET.replace('version = 2', 'version = 1')).describe()).toMatchObject({
    toml: expect.not.stringMatching(/gcp|strict-3/),
    said: expect.stringContaining('will give keys to machines on GCP'),
    inPolicy: undefined,
    inExpect: undefined,
  });
});

it('opens the gate for named projects as the manual says, and for no others by accident', async () => {
  const [settings] = blocksOf('docs/reference/fleet-file.md', 'Applications on GCP');
  const text = PRODUCTION_FLEET.replace('[settings.core]', String(settings?.text));
  const { at, describe } = folderWith(text);
  const registers = { pcr2: '11'.repeat(32), rtmr1: '22'.repeat(48), rtmr2: '33'.repeat(48) };
  writeFileSync(at('images.json'), JSON.stringify({ ['44'.repeat(32)]: [registers] }));
  expect((await describe()).config).toMatchObject({ gcpTdxKeyRelease: true, gcpProjects: ['123456789012'] });
});

it('leaves a further platform for KMSs to the operator', async () => {
  const { at, describe } = folderWith(PRODUCTION_FLEET);
  writeFileSync(at('policy.json'), '{"kms": {"platforms": ["sev-snp"]}}');
  await expect(describe()).rejects.toThrow('dstack policy allow-kms --platform tdx --measurement');
  await allowKms({ policy: at('policy.json'), json: true, measurement: [], platform: ['tdx'] });
  expect((await describe()).inPolicy).toEqual(['sev-snp', 'tdx']);
});

it('reports the open gate of a running fleet, and closes it with the same keys', { timeout: 240_000 }, async () => {
  const practice = await startPractice();
  onTestFinished(() => practice.close());
  const operator = new Operator(practice);
  operator.edit('version = 2', 'version = 1');
  operator.edit('gcp_tdx_key_release', '# gcp_tdx_key_release');
  operator.edit(/^backup\.[^]*/m, '');
  practice.addReplicas('a');
  await operator.allowApp();
  await operator.run('apply', 4);
  await practice.deploy('a');
  await operator.run('apply');
  const key = await operator.key(operator.portOf('a'));
  expect(key).toMatch(/^[0-9a-f]{64}$/);
  expect(await operator.run('status')).toMatch(new RegExp(`${APP.appId}[^]*the gate for GCP is open on a`));

  operator.edit('version = 1', 'version = 2');
  practice.addReplicas('b', 'c');
  expect(await operator.run('apply', 1)).toContain('a may serve applications on GCP');
  operator.edit('# gcp_tdx_key_release', 'gcp_tdx_key_release');
  await operator.run('apply', 4);
  await practice.deploy('b', 'c');
  practice.removeReplicas('a');
  expect(await operator.run('apply')).not.toContain('GCP');
  expect(await operator.key(operator.portOf('b'))).toBe(key);
  expect(operator.policy.kms).not.toHaveProperty('platforms');
});
