import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { follow } from '../support/page.js';

it('an application is revoked and registered again on the development chain', { timeout: 180_000 }, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'chain-'));
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  const kmsUrl = (): string =>
    (JSON.parse(readFileSync(join(folder, 'demo/system.json'), 'utf8')) as { kmsUrl: string }).kmsUrl;
  const stop = await follow('docs/guides/on-chain-policy.md', {
    folder,
    own: { '--dir demo': '--dir demo --kms-port 0 --agent-port 0', 'https://localhost:12001': kmsUrl },
  });
  await stop();
});
