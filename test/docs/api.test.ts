import { join } from 'node:path';
import { it, onTestFinished } from 'vitest';
import { scratch } from '../support/native/addon.js';
import { follow } from '../support/page.js';
import { sparePort } from '../../src/cli/dev/free-port.js';

const checkout = join(import.meta.dirname, '../..');

it('the API page shows the real response of each call, by curl and by gRPC', async () => {
  const folder = await scratch();
  const [kms, agent] = [await sparePort(), await sparePort()];
  const own = {
    'npm start -- ': 'npm start ',
    'npm start': `dstack dev --kms-port ${kms} --agent-port ${agent}`,
    'npx --yes @bufbuild/buf@1.74.0': '"$BUF"',
    ':12001': `:${kms}`,
    ':8090': `:${agent}`,
  };
  const env = { HOME: folder, BUF: join(checkout, 'node_modules/.bin/buf') };
  onTestFinished(await follow('docs/api.md', { folder, env, own, restarts: true }));
}, 240_000);
