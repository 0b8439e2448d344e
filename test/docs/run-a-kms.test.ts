import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readFleetFile } from '../../src/cli/shared/fleet-file/fleet-file.ts';
import { homeFolder } from '../support/bin/dev.ts';
import { follow, type Shell } from '../support/page.ts';

it('whoever practises the pages has a sound fleet with a backup, and allows and revokes an application', async () => {
  const home = homeFolder();
  // Other tests run at the same time.
  const own = {
    '--replicas 3': '--replicas 3 --kms-port 0 --agent-port 0',
    'https://localhost:13001': () => readFleetFile(join(home, '.dstack-fleet/fleet.toml')).replicas[0]?.admin ?? '',
  };
  const before: Parameters<typeof follow>[1]['before'] = async (command, shell) => {
    if (!command.startsWith('dstack kms refused')) return;
    const { output } = await shell.run('dstack doctor');
    expect(new Set(output.match(/https:\/\/localhost:\d+/g)).size, output).toBe(3);
    for (const bare of ['refused', 'check'])
      expect(await shell.run(`dstack kms ${bare}`)).toMatchObject({
        status: 2,
        output: expect.stringContaining('this shell has a fleet'),
      });
  };
  onTestFinished(await follow('docs/guides/run-a-kms.md', { folder: home, env: { HOME: home }, own, before }));
  const folder = join(home, '.dstack-fleet');
  const checkStatus = async (command: string, shell: Shell): Promise<void> => {
    if (command.startsWith('dstack fleet revoke'))
      expect((await shell.run('dstack fleet status')).output).not.toContain('does not account for');
  };
  const version = (): string =>
    `web@${readdirSync(join(folder, 'apps/web')).find((name) => /^[0-9a-f]{12}$/.test(name))}`;
  onTestFinished(
    await follow('docs/guides/policy.md', {
      folder,
      env: { HOME: home },
      own: { 'web@<hash>': version },
      before: checkStatus,
    }),
  );
}, 180_000);
