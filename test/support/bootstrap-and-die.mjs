// Child of kms-killed.test.ts: a KMS in onboard mode whose process kills itself with SIGKILL at disk step `dieAt`.
import { createKmsApp } from '../../dist/src/app/kms/kms.js';
import { parseKmsConfig } from '../../dist/src/kms/config/kms-config.js';
import { loadNative } from '../../dist/src/native/loader.js';
import { createDiskKeyStore } from '../../dist/src/kms/store/disk-key-store.js';

const [configJson, now, dieAt] = process.argv.slice(2);
const config = parseKmsConfig(JSON.parse(configJson), 'test configuration');
let step = 0;
const keyStore = createDiskKeyStore(config.certDir, {
  lockFile: (request) => loadNative().lockFile(request),
  waitMs: 1,
  warn: () => undefined,
  observe: () => {
    if (step++ === Number(dieAt)) process.kill(process.pid, 'SIGKILL');
  },
});
const app = createKmsApp(config, { keyStore, clock: () => Number(now) });
await app.start();
process.stdout.write(`${app.address.port}\n`);
