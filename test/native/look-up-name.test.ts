import { ADDRCONFIG } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { systemLookup } from '../../src/http/client/system-lookup.ts';
import { defaultAddonPath } from '../../src/native/addon-path.ts';

const descriptors = (): number => readdirSync('/proc/self/fd').length;

test("a name has the addresses that Node's own lookup finds", async () => {
  const found = await lookup('localhost', { all: true, hints: ADDRCONFIG });
  expect(await systemLookup('localhost')).toEqual(found.map(({ address }) => address));
});

// The resolver refuses an empty label without asking a name server.
test('a name that does not exist has the code that Node gives it', async () => {
  await expect(systemLookup('no..name')).rejects.toMatchObject({ code: 'ENOTFOUND' });
});

test('lookups leave no descriptor open', async () => {
  await systemLookup('localhost');
  const before = descriptors();
  await Promise.all(Array.from({ length: 100 }, () => systemLookup('localhost')));
  await expect.poll(descriptors).toBeLessThanOrEqual(before);
});

test('a worker thread may end while its lookups run', async () => {
  const code = `const addon = require(${JSON.stringify(defaultAddonPath())});
    for (let n = 0; n < 50; n++) new (require('node:net').Socket)({ fd: addon.lookUpName({ name: Buffer.from('localhost') }) });
    process.exit(7);`;
  expect(await once(new Worker(code, { eval: true }), 'exit')).toEqual([7]);
});
