import { join } from 'node:path';
import { expect, it } from 'vitest';
import { NO_LAUNCH_CONFIG, readLaunchConfig } from '../../src/client/launch-config.ts';
import { temporaryFolder } from '../support/images/small-image.ts';
import { refusedWith } from '../support/refused-with.ts';

it('does without the usual file, but not without one that was named', async () => {
  const folder = temporaryFolder();
  expect(await readLaunchConfig({ DSTACK_HOST_SHARED_DIR: folder })).toBe(NO_LAUNCH_CONFIG);
  const file = join(folder, '.sys-config.json');
  await expect(readLaunchConfig({}, file)).rejects.toEqual(refusedWith('CONFIG_INVALID', `cannot use ${file}`));
});

it('refuses the usual file when it is damaged', async () => {
  const folder = temporaryFolder({ '.sys-config.json': Buffer.from('{"vm_config":') });
  await expect(readLaunchConfig({ DSTACK_HOST_SHARED_DIR: folder })).rejects.toEqual(
    refusedWith('CONFIG_INVALID', `cannot use ${folder}`),
  );
});
