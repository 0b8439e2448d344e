// A planned rotation with the commands of docs/reference/rotation-by-hand.md, and then a real reboot.
import { describe, expect, it } from 'vitest';
import type { Platform } from '../../support/upstream/guest.ts';
import type { BootOptions } from '../../support/upstream/machine.ts';
import { APP_ID, SECRETS, Site, type Version, WITH_MIGRATION } from '../../support/upstream/site.ts';

const STOPPED = { code: 1, message: expect.stringContaining('would not boot') };
const RAISE_APP_EPOCH = ['app-epoch', '--app-id', APP_ID, '--to', '1'];
const ACTIVATE_ROOT = ['activate-root', '--root-epoch', '1'];

/** A machine with a disk and sealed secrets that has booted once. */
async function deployed(platform: Platform, version?: Version) {
  const site = await Site.start();
  const deployment = await site.allow(platform, version);
  const machine = await site.deploy(platform, { ...deployment, sealed_env: await site.seal() });
  await machine.boot();
  const { diskId } = machine;
  async function reboot(options?: BootOptions) {
    const { epochs, secrets } = await machine.boot(options);
    expect(secrets).toEqual(SECRETS);
    return { epochs, disk: machine.diskId === diskId ? 'kept' : 'new' };
  }
  return { site, machine, reboot };
}

describe.for(['tdx', 'sev-snp'] as const)('on %s', (platform) => {
  it('the rotation of an application stops until its owner chooses a fresh disk', async () => {
    const { site, machine, reboot } = await deployed(platform);
    await expect(site.policy(...RAISE_APP_EPOCH)).rejects.toMatchObject(STOPPED);
    expect(await reboot()).toEqual({ epochs: [0, 0], disk: 'kept' });

    await site.policy(...RAISE_APP_EPOCH, '--fresh-disk');
    const sealed_env = await site.seal();
    expect((await machine.tryBoot({ sealed_env })).hasBooted).toBe(false);
    expect(await machine.bootError()).toContain('failed to migrate the data disk key');
    expect(await reboot({ disk: 'fresh' })).toEqual({ epochs: [0, 1], disk: 'new' });
  });

  it('an application whose Compose file allows the migration keeps its disk, with secrets that are sealed again', async () => {
    const { site, reboot } = await deployed(platform, { more: WITH_MIGRATION });
    const raise = [...RAISE_APP_EPOCH, '--compose', 'app-compose.json'];
    await expect(site.policy(...raise)).rejects.toMatchObject(STOPPED);
    await site.policy(...raise, '--reseal');
    expect(await reboot({ sealed_env: await site.seal() })).toEqual({ epochs: [0, 1], disk: 'kept' });
  });

  it('the rotation of the root stops until the application stays, which then moves with its disk', async () => {
    const { site, reboot } = await deployed(platform);
    await site.registerNextRoot();
    await expect(site.policy(...ACTIVATE_ROOT)).rejects.toMatchObject(STOPPED);
    expect(await reboot()).toEqual({ epochs: [0, 0], disk: 'kept' });

    await site.policy('stay');
    await site.policy(...ACTIVATE_ROOT);
    await site.dstack('kms', 'reload', '--config', site.kms.writeConfig());
    expect(await reboot()).toEqual({ epochs: [0, 0], disk: 'kept' });

    await expect(site.allow(platform)).rejects.toMatchObject(STOPPED);
    const { compose_file } = await site.allow(platform, { more: WITH_MIGRATION });
    const kmsUrl = site.kms.url.replace('localhost', 'root-1.localhost');
    const moved = { compose_file, kmsUrl, sealed_env: await site.seal() };
    expect(await reboot(moved)).toEqual({ epochs: [1, 0], disk: 'kept' });
  });
});
