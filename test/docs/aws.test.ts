// nitro-site.test.ts follows the section on a site.
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startService } from '../support/bin/service.ts';
import { scratch } from '../support/native/addon.ts';
import { follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const PAGE = 'docs/guides/aws.md';

it('an image is measured, and an enclave gets its keys through the relay', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nitro-'));
  onTestFinished(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  const at = (name: string): string => join(folder, name);
  copyFileSync(new URL('../vectors/nitro/signed.eif', import.meta.url), at('my-enclave.eif'));
  const [kmsPort, relayPort] = [await sparePort(), await sparePort()];
  const ports = ['--kms-port', String(kmsPort), '--agent-port', '0'];
  const dev = startService(['dev', '--platform', 'nitro', '--dir', at('dev'), ...ports]);
  onTestFinished(async () => void (dev.child.kill(), await dev.ended));
  const system = (): { appId: string } => JSON.parse(readFileSync(at('dev/system.json'), 'utf8')) as { appId: string };
  await expect.poll(system, { timeout: 100_000 }).toHaveProperty('appId');

  // The agent of the development system stands in for the enclave's device, and TCP for vsock.
  const relay = `http://127.0.0.1:${relayPort}`;
  const simulated =
    '--agent dev/agent/dstack.sock --insecure-tdx-root dev/tdx-root.pem --collateral dev/collateral.json';
  const stop = await follow(PAGE, {
    folder,
    to: 'A site in a Nitro Enclave',
    env: { APP_ID: system().appId, NO_PROXY: '', no_proxy: '' },
    own: {
      'kms.example.com:12001': `localhost:${kmsPort}`,
      'dstack relay': `dstack relay --listen ${relay}`,
      'jq -r .ca_cert': `node -p 'JSON.parse(fs.readFileSync(0)).ca_cert'`,
      'vsock://3:3128': relay,
      // The agent's evidence names the application.
      ' --app-id "$APP_ID"': '',
      '--output keys.json': `--output keys.json ${simulated}`,
    },
  });
  await stop();
  expect(JSON.parse(readFileSync(at('keys.json'), 'utf8'))).toHaveProperty('k256_key');
}, 180_000);

it('the simulated NitroTPM passes the calls that the page shows', async () => {
  const stop = await follow(PAGE, { folder: await scratch(), from: 'NitroTPM' });
  await stop();
}, 180_000);
