import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { createMachine } from '../support/development-machine.ts';
import { scratch } from '../support/native/addon.ts';
import { follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

it('an administrator reaches the admin port of the page with its token', async () => {
  const folder = await scratch();
  const { settings, measurement, images } = await createMachine(join(folder, 'machine'));
  const policy = { osImages: images, kms: { mrAggregated: [measurement], allowAnyDevice: true }, apps: {} };
  writeFileSync(join(folder, 'policy.json'), JSON.stringify(policy));
  const core = '[core]\ncert_dir = "keys"\nauth_api = { type = "file", file.path = "policy.json" }\n';
  const machine = settings.replace('[core.onboard]\n', '$&auto_bootstrap_domain = "localhost"\n');
  const token = (): string => readFileSync(join(folder, 'admin.token'), 'utf8').trim();
  const port = await sparePort();

  const own = {
    '0.0.0.0': '127.0.0.1',
    'port = 8001': `port = ${port}`,
    'kms-a.example.com:8001': `localhost:${port}`,
    '<SHA-256 of the token>': () => createHash('sha256').update(token()).digest('hex'),
    '[core.admin]': `${core}${machine}\n[core.admin]`,
    'root-ca.crt': 'keys/root-ca.crt',
  };
  onTestFinished(await follow('docs/guides/operations.md', { folder, own }));
}, 120_000);
