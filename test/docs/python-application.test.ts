import { it, onTestFinished } from 'vitest';
import { freePort } from '../../src/dev/free-port.js';
import { scratch } from '../support/native/addon.js';
import { installPacked } from '../support/packed-package.js';
import { follow } from '../support/page.js';

it('leads from the installed package to a verified Python service that passes its own tests', async () => {
  const [folder, installed] = [await scratch(), await installPacked(await scratch())];
  const [port, other] = [String(await freePort(0)), String(await freePort(0))];
  const own = {
    '~/.local/lib/node_modules/dstack-node': installed,
    'dstack dev': 'dstack dev --kms-port 0 --agent-port 0',
    // A command that stays is started with `exec`, which takes no list.
    '. ~/.dstack-dev/env &&': `bash -c '. ~/.dstack-dev/env; exec env "$@"' -`,
    ':8443': `:${port}`,
    ':8444': `:${other}`,
    'PORT=8444': `PORT=${other}`,
  };
  onTestFinished(await follow('docs/guides/python-application.md', { folder, env: { HOME: folder, PORT: port }, own }));
}, 240_000);
