import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished, vi } from 'vitest';
import { follow } from '../../support/page.ts';
import { PAGE, ROOT, scratchFolder, TOOLS } from './terminal.ts';
import { vaultAddress } from './vault.ts';

it('the guide leads to a secret from Vault on a laptop', async () => {
  const folder = scratchFolder();
  cpSync(join(ROOT, 'examples/vault'), folder, { recursive: true });
  vi.stubEnv('PATH', TOOLS);
  onTestFinished(() => void vi.unstubAllEnvs());
  const own = { 'dstack dev': 'dstack dev --kms-port 0 --agent-port 0', '127.0.0.1:8200': await vaultAddress() };
  onTestFinished(await follow(PAGE, { folder, own, env: { HOME: folder } }));
});
