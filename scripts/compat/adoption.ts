import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { readJson, type Releases } from './checkout.ts';
import { nameDevices } from './fleet.ts';
import { getKey, renewForBoot, withKms } from './services.ts';

/** Today's `dstack fleet` adopts a running KMS of the release, with its rotated root, and replaces it by two machines. */
export async function tryAdoption({ release, today }: Releases): Promise<void> {
  await renewForBoot(release, { folder: 'fleet', options: '' });
  nameDevices();
  const address = async (): Promise<string> => `127.0.0.1:${await today.call('freePort', 0)}`;
  const service = await address();
  const [adminPort, token] = [await today.call('freePort', 0), randomBytes(16).toString('hex')];
  const { identity, image } = (await release.call('loadConfigFile', 'fleet/kms.toml')).core;
  const head = `policy = ["policy.json"]
root_ca = "kms-keys/root-ca.crt"
machine = { simulated = true, image = "registry.example.com/kms@sha256:${'1'.repeat(64)}" }
settings.core.auth_api.webhook.url = "http://${service}"
settings.core.identity.issuer = ${JSON.stringify(identity.issuer)}
settings.core.image.gcp_pcr0 = ${JSON.stringify(image.gcp_pcr0)}
`;
  let added = '';
  for (const name of ['b', 'c'])
    added += `[[replica]]\nname = "${name}"\nurl = "https://${await address()}"\nadmin = "https://${await address()}"\n`;
  const apply = (replicas: string, status: number, more = ''): Promise<string> => {
    writeFileSync('fleet/fleet.toml', head + replicas);
    return today.dstack(`fleet apply --file fleet/fleet.toml${more}`, status, { DSTACK_KMS_ADMIN_TOKEN: token });
  };
  const keysAt = (url: string): Promise<string[]> =>
    Promise.all([0, 1].map(async (epoch) => (await getKey(url, 'app', { root_epoch: epoch }, 'fleet')).key));
  const host = new (await today.load('PracticeHost'))(resolve('fleet'));

  const replace = async (url: string): Promise<void> => {
    const [keys, listed] = [await keysAt(url), readJson('fleet/policy.json').kms.mrAggregated[0]];
    assert.match(keys.join(), /^[0-9a-f]{64},[0-9a-f]{64}$/);
    const all = `[[replica]]\nname = "a"\nurl = "${url}"\nadmin = "https://127.0.0.1:${adminPort}"\nadopted = true\n${added}`;
    await apply(all, 4);
    const [, ...machines] = await today.call('readMachines', { directory: resolve('fleet') });
    for (const machine of machines) await host.boot(machine);
    await apply(all, 0);
    await apply(added, 0, ' --without a');
    for (const machine of machines) assert.deepEqual(await keysAt(machine.url), keys);
    assert.ok(!readFileSync('fleet/policy.json', 'utf8').includes(listed));
  };
  const core = {
    auth_api: { type: 'webhook', webhook: { url: `http://${service}` } },
    onboard: { auto_bootstrap_domain: '127.0.0.1' },
    admin: { address: '127.0.0.1', port: adminPort, auth_token_hash: hash('sha256', token) },
  };
  await today
    .serving(
      `policy serve --policy fleet/policy.json --listen ${service}`,
      (output) => output.includes(service),
      () => withKms(release, { system: 'fleet', keys: 'fleet/kms-keys', core }, replace),
    )
    .finally(() => host.close());
}
