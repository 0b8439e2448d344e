// Child of key-directory-races.test.ts: starts and stops a KMS when told to, and reports the root it serves.
import { once } from 'node:events';
import { createKmsApp } from '../../dist/src/app/kms/kms.js';
import { parseKmsConfig } from '../../dist/src/kms/config/kms-config.js';
import { messageChain } from '../../dist/src/lib/errors/base.js';

let app = null;

async function start({ config, keyDirectoryWaitMs }) {
  let root = null;
  const log = (fields) => (root = fields.root ?? root);
  app = createKmsApp(parseKmsConfig(config, 'test configuration'), {
    keyDirectoryWaitMs,
    log: { info: log, warn: log, error: log },
  });
  try {
    await app.start();
    return { root };
  } catch (error) {
    return { code: error.code ?? null, error: messageChain(error) };
  }
}

process.on('disconnect', () => process.exit());
process.on('message', async (message) => {
  if (message === 'stop') await app?.stop(1000);
  process.send(message === 'stop' ? {} : await start(message));
});
process.send('ready');
await once(process, 'disconnect');
