import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it, vi } from 'vitest';
import { startService } from '../support/bin/service.js';
import { documentedFleet } from '../support/documented-fleet.js';

vi.setConfig({ testTimeout: 120_000 });

const SCRIPT = fileURLToPath(new URL('../../scripts/test-peer.mjs', import.meta.url));

it('compares a KMS of this build with a running one, which has keys or joins', async () => {
  const { folder, own } = await documentedFleet('kms-a');
  const configure = (name: string): void => {
    const start = `[core]\ncert_dir = "${name}"\n`;
    writeFileSync(
      join(folder, `${name}.toml`),
      `${own[start]}auth_api.type = "file"\nauth_api.file.path = "policy.json"`,
    );
  };
  const compare = async (peer: string): Promise<string> => {
    const args = [SCRIPT, '--peer', peer, '--config', 'kms-b.toml'];
    return (await promisify(execFile)(process.execPath, args, { cwd: folder })).stdout;
  };
  configure('kms-b');
  const opening = startService(['kms', 'handover', '--minutes', '10', '--config', 'kms-a.toml'], { cwd: folder });
  expect(await opening.ended).toBe(0);
  expect(await compare(`https://${own['kms-a.example.com:8000']}`)).toMatch(/^ours joined .*: same keys for 100 /);
  configure('kms-c');
  await startService(['kms', '--config', 'kms-c.toml'], { cwd: folder }).logged('serving Onboard');
  expect(await compare(`http://${own['kms-c.example.com:8000']}`)).toMatch(/^was joined by .*: same keys for 100 /);
});
