import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { NOTHING_SERVED, ServedEpochs } from '../../../src/kms/epochs/served-epochs.ts';
import { DurableFiles } from '../../../src/lib/files/durable-files.ts';
import {
  adoptServedRecord,
  readServedRecord,
  type ServedLocations,
  servedRecordStore,
} from '../../../src/kms/store/served-epochs-file.ts';
import { refusedWith } from '../../support/refused-with.ts';

const ROOTS = { hashAt: (epoch: number) => String(epoch).repeat(64) };
const idOf = (number: number): string => number.toString(16).padStart(40, '0');

function places(): ServedLocations {
  const folder = mkdtempSync(join(tmpdir(), 'served-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'keys'));
  return {
    certDir: join(folder, 'keys'),
    keyringDir: null,
    persist: true,
    audit: { directory: join(folder, 'audit') },
  };
}

async function open(at: ServedLocations, files?: DurableFiles): Promise<ServedEpochs> {
  const found = await readServedRecord(at);
  return new ServedEpochs(found.record, await servedRecordStore(at, found, files));
}

it('10,000 applications that are raised together share a write, and epoch 0 needs none', async () => {
  const at = places();
  const served = await open(at);
  await served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 0 }]]);
  expect(readdirSync(at.certDir)).toEqual([]);
  await Promise.all(
    Array.from({ length: 10_000 }, (_, app) => served.rememberApps(ROOTS, [[idOf(app), { appEpoch: 2 }]])),
  );
  await served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 1 }]]);
  const { record, revision } = await readServedRecord(at);
  expect([record.appEpochs.size, record.appEpochs.get(idOf(1)), revision]).toEqual([10_000, 2, 1]);
});

it('an epoch that is raised during a write waits for the next', async () => {
  const at = places();
  let later: Promise<void> | undefined;
  const served: ServedEpochs = await open(
    at,
    new DurableFiles(() => void (later ??= served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 2 }]]))),
  );
  await served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 1 }]]);
  await later;
  expect((await readServedRecord(at)).record.appEpochs.get(idOf(1))).toBe(2);
});

it('the reserve makes room on a full disk', async () => {
  const at = places();
  let isFull = false;
  const served = await open(
    at,
    new DurableFiles(() => {
      if (isFull && readdirSync(at.certDir).includes('.served-epochs.reserve')) throw new Error('ENOSPC');
    }),
  );
  await served.store.reserve();
  isFull = true;
  await served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 1 }]]);
  expect(readdirSync(at.certDir)).toEqual(['served-epochs.json']);
});

it('goes on in the audit directory when the key directory can no longer be written', async () => {
  const at = places();
  const served = await open(at);
  rmSync(at.certDir, { recursive: true });
  writeFileSync(at.certDir, '');
  await served.rememberApps(ROOTS, [[idOf(1), { appEpoch: 1 }]]);
  expect((await readServedRecord(at)).record.appEpochs).toEqual(new Map([[idOf(1), 1]]));
});

it('of a file in the key directory and one in the audit directory, the later one counts', async () => {
  const at = places();
  await (await open({ ...at, persist: false })).rememberApps(ROOTS, [[idOf(1), { appEpoch: 1 }]]);
  const served = await open(at);
  expect(served.appEpochs.get(idOf(1))).toBe(1);
  await served.lowerApp(idOf(1), 0);
  expect((await open(at)).appEpochs.size).toBe(0);
});

const GOOD = { version: 1, revision: 1, rootEpoch: 0, rootHashes: [ROOTS.hashAt(0)], appEpochs: {} };

it.each([
  ['', 'cannot be read'],
  ['null', 'is damaged'],
  [JSON.stringify({ ...GOOD, version: undefined }), 'is damaged'],
  [JSON.stringify({ ...GOOD, rootEpoch: 1 }), 'is damaged'],
  [JSON.stringify({ ...GOOD, appEpochs: { [idOf(1)]: -1 } }), 'is damaged'],
  [JSON.stringify({ version: 2 }), 'has format version 2'],
])('a record of %j is not taken for none', async (text, reason) => {
  const at = places();
  writeFileSync(join(at.certDir, 'served-epochs.json'), text);
  await expect(readServedRecord(at)).rejects.toMatchObject({
    code: 'STORE_MALFORMED',
    message: expect.stringContaining(reason),
  });
});

it('does not adopt a record that it cannot write', async () => {
  const at = places();
  const certDir = join(at.certDir, 'link');
  symlinkSync('unmounted/keys', certDir);
  await expect(adoptServedRecord({ ...at, certDir, audit: { directory: '' } }, NOTHING_SERVED)).rejects.toEqual(
    refusedWith('STORE_FAILED', 'served-epochs.json cannot be written'),
  );
});
