import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { createKmsApp } from '../../../src/app/kms/kms.ts';
import { checkAgent } from '../../../src/cli/config/rehearse-agent.ts';
import { measureImage } from '../../../src/cli/image/measure.ts';
import { sha256 } from '../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { type AgentDirectory, createAgentDirectory } from '../../support/agent-directory.ts';
import { IMAGE, project } from '../../support/cli/project.ts';
import { configOf, createWorkspace, SEED } from '../../support/development-kms.ts';
import { hashOf, SMALL_IMAGE, temporaryFolder } from '../../support/images/small-image.ts';
import { openWindow } from '../../support/kms/admin-client.ts';
import { post, serving } from '../../support/kms/onboard-client.ts';
import { stopAll, stops } from '../../support/kms/replicas.ts';
import { portOf } from '../../support/recorded-kms.ts';

afterEach(stopAll);

const OS_IMAGE = hashOf(SMALL_IMAGE);
const NOWHERE = 'http://127.0.0.1:1';
const base64 = (name: string): string => Buffer.from(SMALL_IMAGE[name] ?? []).toString('base64');
const documents = { checksum_file: base64('sha256sum.txt'), measurement: base64('measurement.snp.cbor') };
const sysConfig = {
  vm_config: JSON.stringify({
    os_image_hash: OS_IMAGE,
    sev_snp_measurement: JSON.stringify({ ...documents, vcpus: 2, vcpu_type: 'EPYC-v4', guest_features: 1 }),
  }),
};

async function startAgent(files: AgentDirectory): Promise<void> {
  const { sev_snp_tcb_requirements_file: _ofKms, ...attestation } = createWorkspace().core['attestation'] as Record<
    string,
    unknown
  >;
  const simulator = { machine: 'sev-snp', mock_attestation_seed: hex(SEED) };
  const change = { default: { core: { ...attestation, simulator } } };
  expect((await checkAgent(files.configFile(change)))[1].problems).toEqual([]);
  const agent = createGuestAgentApp(files.config(change));
  stops.push(() => agent.stop(500).then(() => files.remove()));
  await agent.start();
}

/** A KMS beside an agent whose keys file the boot flow has sealed by the chip. */
async function startKms(compose: Record<string, unknown>, policyFile: string, workspace = createWorkspace()) {
  const files = createAgentDirectory({ sysConfig });
  writeFileSync(join(files.path, 'app-compose.json'), JSON.stringify(compose));
  writeFileSync(files.keysFile, readFileSync(files.keysFile, 'utf8').replace('"None"', '"SevSnp"'));
  await startAgent(files);
  const app = createKmsApp(
    configOf(workspace, {
      evidence: { source: 'agent', agent_address: `unix:${files.dstackSock}` },
      auth_api: { type: 'file', file: { path: policyFile } },
      image: { download_url: `${NOWHERE}/{OS_IMAGE_HASH}` },
      sev_snp_key_release: true,
    }),
  );
  stops.push(() => app.stop(500));
  await app.start();
  return app;
}

it('a KMS under the key provider sev-snp bootstraps, is joined, and releases a key', { timeout: 60_000 }, async () => {
  const p = await project({
    'compose.yaml': `services: {kms: {image: '${IMAGE}'}}`,
    'dstack-app.toml': 'key_provider = "sev-snp"\nno_instance_id = true',
  });
  await p.init({ osImage: [OS_IMAGE] });
  const shape = { cpus: '2', memory: '2G', configId: true, compose: p.at('app-compose.json') };
  const { json } = await measureImage(temporaryFolder(SMALL_IMAGE), { ...shape, platform: 'sev-snp' });
  const measurement = (json as { sev_snp: { mr_aggregated: string } }).sev_snp.mr_aggregated;
  const policy = { osImages: [OS_IMAGE], kms: { mrAggregated: [measurement], allowAnyDevice: true } };
  p.write('policy.json', JSON.stringify(policy));

  const ofFirst = createWorkspace();
  const first = await startKms(p.members(), p.at('policy.json'), ofFirst);
  const { body: root } = await post(portOf(first), 'Bootstrap', { domain: 'localhost' });
  expect(root).toMatchObject({ measurement });
  await post(portOf(first), 'Finish', {});
  const source = `https://localhost:${await serving(first)}`;

  const second = await startKms(p.members(), p.at('policy.json'));
  await openWindow(ofFirst);
  const joined = await post(portOf(second), 'Onboard', { source_url: source, domain: 'localhost' });
  expect(joined.body).toMatchObject({ k256_pubkey: root['k256_pubkey'] });
  await post(portOf(second), 'Finish', {});

  const keys: string[] = [];
  for (const kms of [first, second]) {
    const compose = { key_provider: 'kms', key_provider_id: root['ca_pubkey'] };
    const kmsUrls = [`https://localhost:${await serving(kms)}`];
    const files = createAgentDirectory({ kmsUrls, compose, sysConfig, withKeys: false });
    const hash = hex(sha256(readFileSync(join(files.path, 'app-compose.json'))));
    const apps = { [hash.slice(0, 40)]: { composeHashes: [hash], allowAnyDevice: true, platforms: ['sev-snp'] } };
    p.write('policy.json', JSON.stringify({ ...policy, apps }));
    kms.reload();
    await startAgent(files);
    keys.push(hex((await new DstackClient(files.dstackSock).getKey('my-api-key')).key));
  }
  expect(keys).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/), keys[0]]);
});
