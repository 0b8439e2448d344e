// After a compromise, the host tries every pin with every disk, and leaves out the newly sealed secrets.
import { describe, expect, it } from 'vitest';
import type { Guest } from '../../support/upstream/guest.ts';
import type { Deployment, Machine } from '../../support/upstream/machine.ts';
import { APP_ID, Site, WITH_MIGRATION } from '../../support/upstream/site.ts';

const PINS = [undefined, 0, 1, 2, 3];

const dataKey = async (guest: Guest, epochs = {}): Promise<unknown> =>
  (await guest.call('ours', '/v1/GetKey', { domain: 'data', algorithm: 'ed25519', ...epochs }))['key'];

/** Boots under the app epochs 0 and 1, and saves the disk of the second boot. @returns the keys that the thief has */
async function runAndLoseKeys(site: Site, machine: Machine) {
  const first = await machine.boot();
  site.setAppEpoch(1);
  const second = await machine.boot({ disk: 'fresh' });
  machine.saveDisk();
  return { diskKeys: [first, second].map(({ keys }) => keys?.disk_crypt_key), dataKey: await dataKey(second) };
}

/** Demands that no boot even writes a compromised key. @returns the boots that succeed */
async function tryEveryBoot(machine: Machine, { compose_file }: Deployment, diskKeys: readonly unknown[]) {
  const booted: string[] = [];
  for (const pin of PINS)
    for (const disk of ['saved', 'fresh'] as const) {
      const guest = await machine.tryBoot({ compose_file, pin, disk });
      expect(diskKeys, `pin ${pin}, ${disk} disk`).not.toContain(guest.keys?.disk_crypt_key);
      if (guest.hasBooted) booted.push(`pin ${pin}, ${disk} disk: epochs ${guest.epochs}`);
      else
        expect(await machine.bootError()).toMatch(
          /failed to get (app keys from KMS|the keys of root)|to migrate the data/,
        );
    }
  return booted;
}

describe.for(['tdx', 'sev-snp'] as const)('on %s, after a compromise', (platform) => {
  it('of an application, the repaired version boots only under the new keys, and reads its old data', async () => {
    const site = await Site.start();
    const first = await site.allow(platform);
    const machine = await site.deploy(platform, first);
    const stolen = await runAndLoseKeys(site, machine);

    await site.policy('leaked', '--app-id', APP_ID, '--to', '2');
    // Its boot flow would even convert the old disk, so only the KMS can stop that.
    const repaired = await site.allow(platform, { name: 'repaired', more: WITH_MIGRATION });
    expect(await tryEveryBoot(machine, repaired, stolen.diskKeys)).toEqual([
      'pin undefined, fresh disk: epochs 0,2',
      'pin 2, fresh disk: epochs 0,2',
    ]);
    for (const pin of [undefined, 1])
      expect((await machine.tryBoot({ compose_file: first.compose_file, pin, disk: 'saved' })).keys).toBeNull();

    const guest = await machine.boot({ compose_file: repaired.compose_file, disk: 'fresh' });
    expect(await dataKey(guest)).not.toBe(stolen.dataKey);
    expect(await dataKey(guest, { root_epoch: 0, app_epoch: 1 })).toBe(stolen.dataKey);
  });

  it('of the root, the repaired version boots only under the new root, and reads its old data', async () => {
    const site = await Site.start();
    const first = await site.allow(platform);
    const machine = await site.deploy(platform, first);
    const stolen = await runAndLoseKeys(site, machine);

    await site.registerNextRoot('--leaked');
    await site.policy('activate-root', '--root-epoch', '1', '--fresh-disk');
    await site.dstack('kms', 'reload', '--config', site.kms.writeConfig());
    const repaired = await site.allow(platform, { name: 'repaired', more: WITH_MIGRATION });
    expect(await tryEveryBoot(machine, repaired, stolen.diskKeys)).toEqual([
      'pin undefined, fresh disk: epochs 1,1',
      'pin 0, fresh disk: epochs 1,0',
      'pin 1, fresh disk: epochs 1,1',
    ]);
    for (const pin of [undefined, 0])
      expect((await machine.tryBoot({ compose_file: first.compose_file, pin, disk: 'saved' })).keys).toBeNull();

    const guest = await machine.boot({ compose_file: repaired.compose_file, disk: 'fresh' });
    expect(await dataKey(guest)).not.toBe(stolen.dataKey);
    expect(await dataKey(guest, { root_epoch: 0, app_epoch: 1 })).toBe(stolen.dataKey);
  });
});
