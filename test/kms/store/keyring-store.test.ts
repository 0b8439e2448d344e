import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { loadRootKeys } from '../../../src/kms/keys/load-root-keys.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { createDiskKeyStore } from '../../../src/kms/store/disk-key-store.ts';
import { createKeyringStore } from '../../../src/kms/store/keyring-store.ts';
import type { KeyDirectories } from '../../../src/kms/store/tls-files.ts';
import { EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import { refusedWith } from '../../support/refused-with.ts';

const now = 1_800_000_000;
const random = (length: number): Uint8Array => Uint8Array.from(randomBytes(length));
const earlier = [generateRootKeys(random, now)];
const keys = await storedKeySet(generateRootKeys(random, now), {
  domain: 'kms.example',
  evidence: null,
  info: null,
  earlier,
  now,
});
const roots = { rootCaKey: keys.rootCaKey, rootK256Key: keys.rootK256Key, earlierRoots: keys.earlierRoots };
const options = { lockFile: async () => ({ release() {} }), waitMs: 0, warn() {}, clock: () => now, domain: '' };

function directories(): KeyDirectories {
  const top = mkdtempSync(join(tmpdir(), 'keyring-'));
  onTestFinished(() => rmSync(top, { recursive: true }));
  return { keyringDir: join(top, 'keyring'), certDir: join(top, 'certs') };
}

it('opens a keyring in the layout of upstream dstack, without its cert_dir', async () => {
  const paths = directories();
  for (const [epoch, root] of [...keys.earlierRoots, keys].entries()) {
    const folder = join(paths.keyringDir, `epochs/${epoch}`);
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'root-ca.crt'), root.rootCaCert);
    writeFileSync(join(folder, 'root-ca.key'), root.rootCaKey);
    writeFileSync(join(folder, 'root-k256.key'), root.rootK256Key);
  }
  writeFileSync(join(paths.keyringDir, 'root-epoch'), '1');
  await expect(createKeyringStore(paths, options).load()).rejects.toThrow('auto_bootstrap_domain');
  const store = createKeyringStore(paths, { ...options, domain: 'kms.example' });
  const loaded = await store.load();
  expect(loaded).toMatchObject(roots);
  expect(await store.load()).toEqual(loaded);
  expect(statSync(join(paths.keyringDir, 'rpc.key')).mode & 0o777).toBe(0o600);
  await store.replaceCertificate('root-ca.crt', 'renewed');
  expect(readFileSync(join(paths.keyringDir, 'epochs/1/root-ca.crt'), 'utf8')).toBe('renewed');
});

it('stores a new TLS key beside the roots, and leaves an earlier one where it is', async () => {
  const paths = directories();
  const [beside, earlierPlace] = [join(paths.keyringDir, 'rpc.key'), join(paths.certDir, 'rpc.key')];
  const store = createKeyringStore(paths, options);
  await store.create(keys);
  expect([readFileSync(beside, 'utf8'), existsSync(earlierPlace)]).toEqual([keys.rpcKey, false]);
  renameSync(beside, earlierPlace);
  expect(await store.load()).toMatchObject(keys);
  expect(existsSync(beside)).toBe(false);
});

it('has all roots or none when the first write stops at any step', async () => {
  const states = new Set<string>();
  for (let steps = 0, isDone = false; !isDone; steps++) {
    const paths = directories();
    let left = steps;
    const observe = (): void => {
      if (left-- <= 0) throw new Error('stopped');
    };
    await createKeyringStore(paths, { ...options, observe })
      .create(keys)
      .catch(() => {});
    isDone = left >= 0;
    const store = createKeyringStore(paths, options);
    states.add(await store.state());
    if ((await store.state()) === 'empty') await store.create(keys);
    expect(await store.load()).toMatchObject(isDone ? keys : roots);
    loadRootKeys(await store.load());
  }
  expect([...states]).toEqual(['empty', 'complete']);
}, 180_000);

it('makes no roots where there are or were others', async () => {
  const [single, paths] = [directories(), directories()];
  await createDiskKeyStore(single.certDir, options).create(keys);
  await expect(createKeyringStore(single, options).create(keys)).rejects.toThrow('remove core.keyring_dir');
  const store = createKeyringStore(paths, options);
  await store.create(keys);
  await expect(store.create(keys)).rejects.toThrow('holds keys already');
  await expect(createDiskKeyStore(paths.certDir, options).create(keys)).rejects.toThrow('part of a key set');
  rmSync(join(paths.keyringDir, 'root-epoch'));
  await expect(store.create(keys)).rejects.toThrow('no root-epoch');
  rmSync(paths.keyringDir, { recursive: true });
  await expect(store.create(keys)).rejects.toThrow('mount its keyring');
});

it('refuses to make roots without a lock, and has none to load', async () => {
  const readOnly = new EvidenceSourceError('DEVICE_FAILED', 'open .lock: EROFS');
  const store = createKeyringStore(directories(), { ...options, lockFile: () => Promise.reject(readOnly) });
  await expect(store.create(keys)).rejects.toEqual(refusedWith('STORE_FAILED', 'no keys are made in'));
  await expect(store.load()).rejects.toEqual(refusedWith('STORE_INCOMPLETE', 'holds no keys'));
});
