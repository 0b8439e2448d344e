// An agent that has its keys is routed to a server with nothing but the TLS files of its KMS.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createGuestAgentApp } from '../../../src/app/agent/guest-agent.ts';
import { deriveAuthority } from '../../../src/kms/identity/trust-domain.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { SEED, testApp } from '../../support/development-kms.ts';
import { rootOf } from '../../support/kms/held-roots.ts';
import { startImpostor, withoutList } from '../../support/kms/impostor.ts';
import { Replica, STANDALONE } from '../../support/kms/replica.ts';
import { verifier } from '../../support/kms/rotation.ts';
import { agentDirectory } from '../../support/running-agent.ts';

const DOMAIN = 'bundle.test';

it.each([
  ['demands binding', true, undefined],
  ['demands none', false, undefined],
  ['demands none, of a KMS that lists no roots', false, withoutList],
])(
  'an agent that %s writes no foreign CA into its bundle',
  async (_, bind_session, certificateOf) => {
    const kms = new Replica({ core: { ...STANDALONE, image: { verify: false }, identity: { trust_domain: DOMAIN } } });
    kms.policy = '{}';
    await kms.start();
    const files = agentDirectory({ kmsUrls: [kms.url], withKeys: false, compose: { key_provider: 'kms' } });
    const { appId, composeHash } = testApp(readFileSync(join(files.path, 'app-compose.json'), 'utf8'));
    const apps = { [hex(appId)]: { composeHashes: [hex(composeHash)], allowAnyDevice: true } };
    kms.policy = JSON.stringify({ osImages: ['44'.repeat(32)], apps });
    const key_provider_id = (await kms.newest()).ca_pubkey;

    async function start(url: string, source: string, folder: string) {
      const provisioning = { key_provider_id, source, bind_session, write_keys_file: true, kms_urls: [url] };
      const core = { provisioning, simulator: { mock_attestation_seed: hex(SEED) } };
      const config = files.config({ default: { core }, identity: { directory: join(files.path, folder) } });
      const agent = createGuestAgentApp(config, { verifier, engineSocket: join(files.path, 'docker.sock') });
      onTestFinished(() => agent.stop(0));
      await agent.start();
      return { agent, hasBundle: () => existsSync(join(files.path, folder, 'bundle.pem')) };
    }

    const honest = await start(kms.url, 'kms', 'honest');
    await expect.poll(honest.hasBundle, { timeout: 20_000 }).toBe(true);
    await honest.agent.stop(0);

    const impostor = await startImpostor(kms, certificateOf?.(kms));
    const { ca, signature } = deriveAuthority(rootOf('X'), DOMAIN);
    const authorities = [{ root_epoch: 0, certificate: hex(ca.certificate), signature: hex(signature) }];
    impostor.forge = { GetIdentityBundle: (genuine) => ({ ...genuine, authorities }) };
    writeFileSync(files.keysFile, readFileSync(files.keysFile, 'utf8').replace(kms.url, impostor.url));
    const routed = await start(impostor.url, 'file', 'routed');
    // The second demand for a proof shows that the first poll has ended.
    const demands = (): number => impostor.asked.filter((method) => method === 'GetSessionEvidence').length;
    await expect.poll(demands, { timeout: 20_000 }).toBeGreaterThan(1);
    expect(routed.hasBundle()).toBe(false);

    // A response that the root has signed needs no session binding.
    impostor.forge = {};
    if (!bind_session) await expect.poll(routed.hasBundle, { timeout: 20_000 }).toBe(true);
  },
  60_000,
);
