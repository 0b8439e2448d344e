import { randomBytes } from 'node:crypto';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { allRoots, storedRoot } from '../../../src/kms/keys/stored-roots.ts';
import type { KeyStore, StoredRoot } from '../../../src/kms/keys/key-store.ts';
import { generateRootKeys, storedKeySet } from '../../../src/kms/roots/generate-keys.ts';
import { createDiskKeyStore } from '../../../src/kms/store/disk-key-store.ts';
import { createKeyringStore } from '../../../src/kms/store/keyring-store.ts';
import { EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import { refusedWith } from '../../support/refused-with.ts';

const NOW = 1_800_000_000;
const first = { ...generateRootKeys(randomBytes, NOW), attestation: Uint8Array.of(1) };
const second = { ...storedRoot(generateRootKeys(randomBytes, NOW)), attestation: Uint8Array.of(2) };
const other = storedRoot(generateRootKeys(randomBytes, NOW));
const textOf = (roots: readonly StoredRoot[]): string =>
  roots.map((root) => [root.rootCaKey, root.rootCaCert, hex(root.rootK256Key), root.attestation]).join();
const locked = async () => ({ release: () => undefined });
const readOnly = (): Promise<never> => Promise.reject(new EvidenceSourceError('DEVICE_FAILED', 'open .lock: EROFS'));

describe.each(['single', 'keyring'])('a key directory in the %s layout', (layout) => {
  function open(path: string, observe = (): void => undefined, lockFile = locked): KeyStore {
    const options = { lockFile, waitMs: 1, warn: () => undefined, observe, domain: '', clock: () => NOW };
    return layout === 'single'
      ? createDiskKeyStore(path, options)
      : createKeyringStore({ keyringDir: path, certDir: join(path, 'certs') }, options);
  }

  async function bootstrapped(): Promise<string> {
    const parent = mkdtempSync(join(tmpdir(), 'add-root-'));
    onTestFinished(() => rmSync(parent, { recursive: true }));
    const path = join(parent, 'keys');
    await open(path).create(await storedKeySet(first, { domain: 'localhost', evidence: null, info: null, now: NOW }));
    return path;
  }

  it.each([
    ['added', [], second],
    ['replaced', [second], other],
  ])('has the old roots or the new ones after a crash at any step while a root is %s', async (_, pending, root) => {
    const path = await bootstrapped();
    for (const held of pending) await open(path).addRoot(1, held);
    // A copy taken between two system calls is what SIGKILL would leave there.
    let steps = 0;
    await open(path, () => cpSync(path, `${path}-${steps++}`, { recursive: true })).addRoot(1, root);
    const outcomes = [pending, [root]].map((later) => textOf([storedRoot(first), ...later]));
    let seen = '';
    for (let step = 0; step < steps; step++) {
      const store = open(`${path}-${step}`);
      expect(await store.state()).toBe('complete');
      seen += outcomes.indexOf(textOf(allRoots(await store.load())));
    }
    expect(seen).toMatch(/^0{20,}1{20,}$/);
  });

  it('has all roots or all but the newest after a crash at any step while that is discarded', async () => {
    const path = await bootstrapped();
    const roots = [storedRoot(first), second];
    await open(path).addRoot(1, second);
    let steps = 0;
    await open(path, () => cpSync(path, `${path}-${steps++}`, { recursive: true })).discardRoot(1);
    let seen = '';
    for (let step = 0; step < steps; step++) {
      const store = open(`${path}-${step}`);
      expect(await store.state()).toBe('complete');
      const held = allRoots(await store.load());
      expect(textOf([...held, ...(await store.rootsSetAside(1))])).toBe(textOf(roots));
      seen += roots.length - held.length;
    }
    expect(seen).toMatch(/^0{10,}1{10,}$/);
  });

  it('is as before, but for the roots that are set aside, when its rotations are discarded', async () => {
    const path = await bootstrapped();
    const names = () => readdirSync(path, { recursive: true }).map(String).toSorted();
    const before = names().filter((name) => name !== 'bootstrap-info.json');
    const store = open(path);
    await expect(store.discardRoot(0)).rejects.toThrow('not the newest of several');
    await store.addRoot(1, second);
    await store.addRoot(2, other);
    await expect(store.discardRoot(1)).rejects.toThrow('not the newest of several');
    await store.discardRoot(2);
    expect(textOf(allRoots(await store.load()))).toBe(textOf([storedRoot(first), second]));
    await store.discardRoot(1);
    expect(names().filter((name) => !/^(replaced|bootstrap-info)/.test(name))).toEqual(before);
  });

  it('refuses to change its roots without a lock, and to serve half of a rotation', async () => {
    const path = await bootstrapped();
    await open(path).addRoot(1, second);
    const store = open(path, undefined, readOnly);
    await expect(store.addRoot(2, other)).rejects.toEqual(refusedWith('STORE_FAILED', 'no root is added to'));
    await expect(store.discardRoot(1)).rejects.toEqual(refusedWith('STORE_FAILED', 'no root is discarded in'));
    expect(textOf(allRoots(await store.load()))).toBe(textOf([storedRoot(first), second]));
    mkdirSync(join(path, '.rotation-committed'));
    await expect(store.load()).rejects.toEqual(refusedWith('STORE_INCOMPLETE', 'a new root that is not in place yet'));
  });

  it.each([
    ['..%2Fbeside', 'replaced'],
    ['.remove', '../beside'],
  ])('refuses to finish a rotation whose file %s leads out of it', async (name, content) => {
    const path = await bootstrapped();
    writeFileSync(join(path, '../beside'), 'kept');
    mkdirSync(join(path, '.rotation-committed'));
    writeFileSync(join(path, '.rotation-committed', name), content);
    await expect(open(path).load()).rejects.toEqual(
      refusedWith('STORE_MALFORMED', `${name} is not a file of a rotation`),
    );
    expect(readFileSync(join(path, '../beside'), 'utf8')).toBe('kept');
  });

  it('keeps a replaced root, and replaces none but the newest', async () => {
    const path = await bootstrapped();
    const store = open(path);
    for (const epoch of [0, 2]) await expect(store.addRoot(epoch, other)).rejects.toThrow('cannot be added');
    await store.addRoot(1, other);
    await store.addRoot(1, second);
    const kept = join(path, 'replaced', String(readdirSync(join(path, 'replaced'))), 'root-k256.key');
    expect([hex(readFileSync(kept)), statSync(kept).mode & 0o777]).toEqual([hex(other.rootK256Key), 0o600]);
    await store.addRoot(2, other);
    await expect(store.addRoot(1, other)).rejects.toThrow('cannot be added');
    expect([0, 1].map((epoch) => readFileSync(join(path, `epochs/${epoch}/root-attestation`), 'hex'))).toEqual([
      '01',
      '02',
    ]);
  });
});
