import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { it, onTestFinished, vi } from 'vitest';
import { follow } from '../support/page.js';

vi.setConfig({ testTimeout: 180_000 });

const checkout = fileURLToPath(new URL('../..', import.meta.url)).replace(/\/$/, '');

it('a newcomer gets a key by command and by program, and sees the application verified', async () => {
  const home = mkdtempSync(join(tmpdir(), 'home-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  const folder = join(home, 'program');
  mkdirSync(folder);
  const system = (): { readonly agentUrl: string } =>
    JSON.parse(readFileSync(join(home, '.dstack-dev/system.json'), 'utf8')) as { readonly agentUrl: string };
  const stop = await follow('docs/guides/first-key.md', {
    folder,
    env: { HOME: home },
    own: {
      // Other ports, because a system of the developer may be running.
      'npm start': `npm --prefix ${checkout} start -- --kms-port 0 --agent-port 0`,
      'https://127.0.0.1:8090': () => system().agentUrl,
      '/path/to/dstack-node': checkout,
      // The package is built, and other tests are using it.
      'npm pack': 'npm pack --ignore-scripts',
    },
  });
  await stop();
});
