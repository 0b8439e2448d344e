import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse as parseToml } from 'smol-toml';
import { expect, it } from 'vitest';
import { parse as parseYaml } from 'yaml';
import { readFleetFile } from '../../../../src/cli/shared/fleet-file/fleet-file.ts';
import { applyFleet } from '../../../../src/cli/fleet/commands.ts';
import { describeAndList } from '../../../support/fleet/describe-and-list.ts';
import { allowKms } from '../../../../src/cli/policy/kms-and-roots.ts';
import { parseKmsConfig } from '../../../../src/kms/config/kms-config.ts';
import { authority, pem } from '../../../support/chain/authorities.ts';
import { PRODUCTION_FLEET, writeFleet } from '../../../support/fleet/production-file.ts';
import { blocksOf } from '../../../support/page.ts';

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
    config: { gcpProjects: [] },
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

it('opens the gate for named projects as the manual says, and for no others by accident', async () => {
  const [settings] = blocksOf('docs/reference/fleet-file.md', 'Applications on GCP');
  const text = PRODUCTION_FLEET.replace('[settings.core]', String(settings?.text));
  const { at, describe } = folderWith(text);
  const registers = { pcr2: '11'.repeat(32), rtmr1: '22'.repeat(48), rtmr2: '33'.repeat(48) };
  writeFileSync(at('images.json'), JSON.stringify({ ['44'.repeat(32)]: [registers] }));
  expect((await describe()).config).toMatchObject({ gcpProjects: ['123456789012'] });
});

it('leaves a further platform for KMSs to the operator', async () => {
  const { at, describe } = folderWith(PRODUCTION_FLEET);
  writeFileSync(at('policy.json'), '{"kms": {"platforms": ["sev-snp"]}}');
  await expect(describe()).rejects.toThrow('dstack policy allow-kms --platform tdx --measurement');
  await allowKms({ policy: at('policy.json'), json: true, measurement: [], platform: ['tdx'] });
  expect((await describe()).inPolicy).toEqual(['sev-snp', 'tdx']);
});

it('describes no first machine under a policy that has an application', async () => {
  const { at } = folderWith(PRODUCTION_FLEET.replace('https://policy.example.com', 'https://localhost:1'));
  const entry = { composeHashes: [], allowAnyDevice: true };
  writeFileSync(at('policy.json'), JSON.stringify({ apps: { ['a1'.repeat(20)]: entry } }));
  const applied = applyFleet({ file: at('fleet.toml'), without: [] }, () => undefined);
  await expect(applied).rejects.toThrow('no root is made, since the policy has an application');
  expect(existsSync(at('machines'))).toBe(false);
});
