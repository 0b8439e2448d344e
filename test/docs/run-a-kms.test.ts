import { createHash } from 'node:crypto';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { agentClient } from '../support/bin/agent.js';
import { dstack } from '../support/bin/run-dstack.js';
import { startService } from '../support/bin/service.js';
import { createMachine } from '../support/development-machine.js';
import { follow } from '../support/page.js';

vi.setConfig({ testTimeout: 120_000 });

it('whoever follows the page has a KMS, and an application that gets keys from it', async () => {
  const place = mkdtempSync(join(tmpdir(), 'run-a-kms-'));
  onTestFinished(() => rmSync(place, { recursive: true }));
  const folder = join(place, 'kms');
  mkdirSync(folder);
  const file = (name: string): string => readFileSync(join(folder, name), 'utf8');
  const composeHash = (): string => createHash('sha256').update(file('app-compose.json')).digest('hex');
  const { workspace, port, settings, measurement, images } = await createMachine(join(place, 'machine'));

  const stop = await follow('docs/guides/run-a-kms.md', {
    folder,
    own: {
      'file.path = "policy.json"\n': `file.path = "policy.json"\n${settings}`,
      // The simulated machine has that table, with a file of collateral.
      '[core.attestation]\ncollateral_cache_dir = "collateral"\n\n': '',
      '"unwatched-audit-log"]': '"unwatched-audit-log", "simulated-evidence"]',
      '10.0.0.5:8000': `127.0.0.1:${port}`,
      'kms.example.com': 'localhost',
      '<measurement of the KMS>': measurement,
      '<hash of the OS image>': images.join('", "'),
      '--online': `--collateral ${workspace.paths.collateral} --root ${workspace.paths.rootCa.tdx}`,
      '<ca_pubkey>': () => (JSON.parse(file('bootstrap.json')) as Record<string, string>)['ca_pubkey'] ?? '',
      '<compose hash>': composeHash,
      '<application id>': () => composeHash().slice(0, 40),
    },
  });
  onTestFinished(stop);

  copyFileSync(join(folder, 'app-compose.json'), join(place, 'machine/agent/app-compose.json'));
  startService(['agent', '--config', workspace.paths.agentConfig]);
  const { status } = agentClient({ dstackSock: workspace.paths.agentSocket });
  await expect.poll(() => status('/Version'), { timeout: 60_000 }).toBe(200);
  const { stdout, stderr } = await dstack(['key', 'get', 'my-api-key', '--endpoint', workspace.paths.agentSocket]);
  expect({ length: stdout.length, stderr }).toEqual({ length: 32, stderr: '' });
});
