import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { follow } from '../support/page.ts';

it('a verdict follows the contract of dstack dev, and refuses the version once it is revoked', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'contract-'));
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  const own = { '--dir demo': '--dir demo --kms-port 0 --agent-port 0' };
  const stop = await follow('docs/guides/verifying-by-contract.md', { folder, own });
  await stop();
}, 240_000);
