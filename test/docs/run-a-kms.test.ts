import { it, onTestFinished } from 'vitest';
import { homeFolder } from '../support/bin/dev.js';
import { follow } from '../support/page.js';

it('whoever practises the page has a sound fleet with a backup, and an application with keys', async () => {
  const home = homeFolder();
  // Other tests run at the same time.
  const own = { '--replicas 3': '--replicas 3 --kms-port 0 --agent-port 0' };
  onTestFinished(await follow('docs/guides/run-a-kms.md', { folder: home, env: { HOME: home }, own }));
}, 180_000);
