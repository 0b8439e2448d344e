// Our KMS on a key directory that upstream's KMS has made, so that every run has the same keys.
import { chmodSync, cpSync, globSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { register } from '../kms/onboard-client.ts';
import { Replica } from '../kms/replica.ts';
import { seed } from '../native/fuse/machine.ts';
import { OS_IMAGE_HASH } from './os-image.ts';
import { writeFiles } from './programs.ts';
import { vendorFiles } from './vendors.ts';

const KEYRING = new URL('../../vectors/upstream/keyring', import.meta.url);

/**
 * It trusts the simulated devices, and has no safety option. Its policy allows itself and the OS image, and names its root.
 * @param at Unix seconds at which its clock stands; without it, the clock runs
 */
export async function startOurKms(at?: number): Promise<Replica> {
  const overrides = at === undefined ? {} : { clock: () => at };
  const kms = new Replica({ overrides, core: { sev_snp_key_release: true } });
  writeFiles(kms.path(), { ...vendorFiles(at ?? Date.now() / 1000), seed: Buffer.from(seed).toString('hex') });
  kms.policy = '{}';
  await kms.start();
  const own = await register(kms.port, kms.workspace, []);
  kms.policy = JSON.stringify({
    osImages: [own['os_image_hash'], OS_IMAGE_HASH],
    kms: { mrAggregated: [own['mr_aggregated']], allowAnyDevice: true },
    apps: {},
  });
  await kms.stop();

  const keyring = kms.path('keyring');
  cpSync(KEYRING, keyring, { recursive: true });
  for (const path of [keyring, ...globSync(join(keyring, '**'))])
    chmodSync(path, statSync(path).isDirectory() ? 0o700 : 0o600);
  const onboard = { address: '127.0.0.1', port: 0, auto_bootstrap_domain: 'localhost' };
  kms.core = { ...kms.core, keyring_dir: keyring, onboard };
  await kms.start();
  await kms.owner.register(await kms.newest());
  return kms;
}
