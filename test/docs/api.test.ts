import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.ts';
import { follow } from '../support/page.ts';
import { sparePort } from '../../src/cli/dev/free-port.ts';

const checkout = join(import.meta.dirname, '../..');

it('the API page shows the real response of each call, by command, SDK, curl and gRPC', async () => {
  const home = await scratch();
  const folder = join(home, 'program');
  mkdirSync(folder);
  const [kms, agent] = [await sparePort(), await sparePort()];
  const own = {
    'npm start -- ': 'npm start ',
    'npm start': `dstack dev --kms-port ${kms} --agent-port ${agent}`,
    'npx --yes @bufbuild/buf@1.76.0': '"$BUF"',
    '/path/to/dstack-node': checkout,
    // The package is built, and other tests are using it.
    'npm pack': 'npm pack --ignore-scripts',
    ':12001': `:${kms}`,
    ':8090': `:${agent}`,
  };
  const env = { HOME: home, BUF: join(checkout, 'node_modules/.bin/buf') };
  // test/interop/generated-clients follows the rest of the page.
  onTestFinished(await follow('docs/api.md', { folder, to: 'Generated clients', env, own, restarts: true }));
}, 240_000);
