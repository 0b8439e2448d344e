import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';
import { scratch } from '../support/native/addon.ts';

const DSTACK = fileURLToPath(new URL('../../bin/dstack.mjs', import.meta.url));

it('a relative path starts in the working directory, not beside the configuration file', async () => {
  const cwd = await scratch();
  mkdirSync(join(cwd, 'etc'));
  const settings = [
    'attestation.sev_snp_tcb_requirements_file = "minimum.json"',
    `admin.auth_token_hash = "${'ab'.repeat(32)}"`,
    'auth_api.webhook.url = "http://127.0.0.1:1"',
  ];
  writeFileSync(join(cwd, 'etc/kms.toml'), ['[core]', ...settings].join('\n'));
  const check = (): number | null =>
    spawnSync(process.execPath, [DSTACK, 'config', 'check', 'kms', 'etc/kms.toml'], { cwd }).status;
  writeFileSync(join(cwd, 'etc/minimum.json'), '[]');
  expect(check()).toBe(1);
  writeFileSync(join(cwd, 'minimum.json'), '[]');
  expect(check()).toBe(0);
}, 60_000);
