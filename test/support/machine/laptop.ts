import { chownSync, mkdtempSync, realpathSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { USER } from './enter.ts';
import { type Additions, Machine } from './machine.ts';

/** Where a laptop has this checkout, read-only and as last built. */
export const CHECKOUT = '/opt/dstack-node';

/**
 * A developer's machine: an engine, `node` and `dstack`, and no part of a guest. Commands run as a user of the group docker.
 * @param home a folder of the test that becomes the user's home
 */
export async function startLaptop(
  name = 'laptop',
  home = mkdtempSync(join(tmpdir(), 'home-')),
  { files, mounts }: Additions = {},
): Promise<Machine> {
  chownSync(home, USER.id, USER.id);
  const npm = process.env['npm_execpath'];
  const laptop = new Machine({
    name,
    mounts: {
      [CHECKOUT]: { source: resolve(import.meta.dirname, '../../..') },
      [USER.home]: { source: home, writable: true },
      '/usr/local/bin/node': { source: process.execPath },
      ...(npm !== undefined && { '/opt/npm': { source: dirname(dirname(realpathSync(npm))) } }),
      ...mounts,
    },
    files: {
      ...files,
      '/etc/systemd/system/laptop.service': `[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=useradd --uid ${USER.id} --groups docker --no-create-home --shell /bin/bash user
ExecStart=ln -s ${CHECKOUT}/bin/dstack.mjs /usr/bin/dstack
ExecStart=ln -s /opt/npm/bin/npm-cli.js /usr/local/bin/npm
`,
    },
    diskAt: '/var/lib/docker',
    units: ['laptop.service', 'docker.service'],
    account: 'user',
  });
  try {
    const failed = await laptop.boot();
    if (failed.length > 0) throw new Error(`${failed.join(' ')} failed:\n${await laptop.journal(...failed)}`);
    return laptop;
  } catch (error) {
    await laptop.stop();
    throw error;
  }
}
