// Child of disk-key-store.test.ts: creates a key set and kills itself with SIGKILL at step `dieAt`.
import { loadNative } from '../../dist/src/native/loader.js';
import { createDiskKeyStore } from '../../dist/src/kms/store/disk-key-store.js';

const [directory, dieAt, keysJson] = process.argv.slice(2);
const keys = JSON.parse(keysJson, (name, value) => (name === 'rootK256Key' ? Buffer.from(value, 'hex') : value));
let step = 0;
const store = createDiskKeyStore(directory, {
  lockFile: (request) => loadNative().lockFile(request),
  waitMs: 1,
  warn: () => undefined,
  observe: () => {
    if (step++ === Number(dieAt)) process.kill(process.pid, 'SIGKILL');
  },
});
if ((await store.state()) === 'empty') await store.create(keys);
process.stdout.write(`${step}`);
