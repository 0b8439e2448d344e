import { spawnSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { beforeEach, describe, expect, it } from 'vitest';
import { EvidenceSourceError } from '../../../src/lib/errors/evidence-source-error.ts';
import type { StoredKeySet } from '../../../src/kms/keys/key-store.ts';
import { keyDirectory } from '../../support/key-directory.ts';
import { refusedWith } from '../../support/refused-with.ts';
import { sampleOf } from '../../support/sample.ts';

const keySet = (mark: string): StoredKeySet => ({
  tmpCaKey: `tmp key ${mark}`,
  tmpCaCert: `tmp cert ${mark}`,
  rootCaKey: `root key ${mark}`,
  rootCaCert: `root cert ${mark}`,
  rpcKey: `rpc key ${mark}`,
  rpcCert: `rpc cert ${mark}`,
  rootK256Key: new Uint8Array(32).fill(mark.length),
  rpcDomain: 'kms.example.com',
  bootstrapInfo: '{}',
  earlierRoots: [],
});
const ROTATED = {
  earlierRoots: [1, 2].map((epoch) => ({
    rootCaKey: `root key of epoch ${epoch}`,
    rootCaCert: `root cert of epoch ${epoch}`,
    rootK256Key: new Uint8Array(32).fill(epoch),
  })),
};
const KEY_FILES = ['tmp-ca.key', 'root-ca.key', 'rpc.key', 'root-k256.key'];
const ALL_FILES = ['.lock', ...KEY_FILES, 'tmp-ca.crt', 'root-ca.crt', 'rpc.crt', 'rpc-domain', 'bootstrap-info.json'];

/** The addon's error on a file system that is mounted read-only. */
const readOnly = (): Promise<never> => Promise.reject(new EvidenceSourceError('DEVICE_FAILED', 'open .lock: EROFS'));

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'keys-'));
});

function createAndDie(dieAt: number): { signal: string | null; stdout: string; stderr: string } {
  const script = fileURLToPath(new URL('../../support/create-and-die.mjs', import.meta.url));
  const hex = (_name: string, value: unknown): unknown =>
    value instanceof Uint8Array ? Buffer.from(value).toString('hex') : value;
  const keys = JSON.stringify({ ...keySet('first'), ...ROTATED }, hex);
  return spawnSync(process.execPath, [script, directory, String(dieAt), keys], { encoding: 'utf8' });
}

describe('the key directory', () => {
  it('keeps what was created, keys readable by the owner only', async () => {
    const store = keyDirectory(directory);
    expect(await store.state()).toBe('empty');
    await store.create(keySet('a'));
    expect(await store.state()).toBe('complete');
    expect(await store.load()).toEqual(keySet('a'));
    expect(readdirSync(directory).sort()).toEqual([...ALL_FILES].sort());
    for (const name of KEY_FILES) expect(statSync(join(directory, name)).mode & 0o777).toBe(0o600);
  });

  it('never overwrites keys', async () => {
    const store = keyDirectory(directory);
    await store.create(keySet('a'));
    await expect(store.create(keySet('bb'))).rejects.toMatchObject({ code: 'STORE_NOT_EMPTY' });
    expect(await store.load()).toEqual(keySet('a'));
  });

  it('has the roots from before a rotation in a folder for each epoch', async () => {
    const store = keyDirectory(directory);
    await store.create({ ...keySet('a'), ...ROTATED });
    expect(await store.load()).toEqual({ ...keySet('a'), ...ROTATED });
    expect(readFileSync(join(directory, 'root-epoch'), 'utf8')).toBe('2');
    expect(readFileSync(join(directory, 'epochs/1/root-ca.key'), 'utf8')).toBe('root key of epoch 2');
    expect(statSync(join(directory, 'epochs/1/root-k256.key')).mode & 0o777).toBe(0o600);
  });

  it.each<[what: string, change: () => void, code: string]>([
    ['a root from before a rotation', () => rmSync(join(directory, 'epochs/1/root-k256.key')), 'STORE_INCOMPLETE'],
    ['the number of the epoch', () => rmSync(join(directory, 'root-epoch')), 'STORE_INCOMPLETE'],
    ['a number', () => writeFileSync(join(directory, 'root-epoch'), '2a'), 'STORE_MALFORMED'],
  ])('is not served without %s: applications would get other keys than they had', async (_what, change, code) => {
    const store = keyDirectory(directory);
    await store.create({ ...keySet('a'), ...ROTATED });
    change();
    await expect(store.load()).rejects.toMatchObject({ code });
  });

  it('is not taken for empty when only the roots from before a rotation are left', async () => {
    const store = keyDirectory(directory);
    await store.create({ ...keySet('a'), ...ROTATED });
    for (const name of [...KEY_FILES, 'tmp-ca.crt', 'root-ca.crt', 'rpc.crt']) rmSync(join(directory, name));
    await expect(store.state()).rejects.toMatchObject({ code: 'STORE_INCOMPLETE' });
  });

  it('of a KMS that knows epochs, but was never rotated, is like any other', async () => {
    const store = keyDirectory(directory);
    await store.create(keySet('a'));
    writeFileSync(join(directory, 'root-epoch'), '0\n');
    expect(await store.load()).toEqual(keySet('a'));
  });

  it('refuses a directory another KMS left half-written, and leaves it alone', async () => {
    writeFileSync(join(directory, 'root-ca.key'), 'precious');
    const store = keyDirectory(directory);
    await expect(store.state()).rejects.toMatchObject({ code: 'STORE_INCOMPLETE' });
    await expect(store.create(keySet('a'))).rejects.toMatchObject({ code: 'STORE_INCOMPLETE' });
    expect(readdirSync(directory)).toEqual(['.lock', 'root-ca.key']);
    expect(readFileSync(join(directory, 'root-ca.key'), 'utf8')).toBe('precious');
  });

  it('takes a leftover bootstrap-info.json without keys for an empty directory', async () => {
    writeFileSync(join(directory, 'bootstrap-info.json'), 'old');
    const store = keyDirectory(directory);
    expect(await store.state()).toBe('empty');
    await store.create(keySet('a'));
    expect((await store.load()).bootstrapInfo).toBe('{}');
  });

  it('refuses a k256 root of another length', async () => {
    const store = keyDirectory(directory);
    await store.create(keySet('a'));
    writeFileSync(join(directory, 'root-k256.key'), Buffer.alloc(31));
    await expect(store.load()).rejects.toMatchObject({ code: 'STORE_MALFORMED' });
  });

  it('replaces a certificate in one step', async () => {
    const store = keyDirectory(directory);
    await store.create(keySet('a'));
    await store.replaceCertificate('rpc.crt', 'renewed');
    expect((await store.load()).rpcCert).toBe('renewed');
    expect(readdirSync(directory).sort()).toEqual([...ALL_FILES].sort());
  });
});

describe('a key directory', () => {
  const modeOf = (name: string): number => statSync(join(directory, name)).mode & 0o777;

  it('that others can read or write is closed as far as possible, and said', async () => {
    await keyDirectory(directory).create(keySet('a'));
    chmodSync(join(directory, 'root-ca.key'), 0o644);
    chmodSync(directory, 0o777);
    const warnings: string[] = [];
    const store = keyDirectory(directory, { lockFile: readOnly, warn: (text) => warnings.push(text) });
    expect(await store.load()).toEqual(keySet('a'));
    expect(modeOf('root-ca.key')).toBe(0o600);
    expect(warnings).toContainEqual(expect.stringMatching(/root-ca\.key \(mode 0644\); it is 0600 now$/));
    expect(warnings).toContainEqual(expect.stringMatching(/others can put files into .* \(mode 0777\)/));
  });

  it('that cannot be locked is served from, and takes no new keys', async () => {
    await keyDirectory(directory).create(keySet('a'));
    const served = keyDirectory(directory, { lockFile: readOnly });
    expect(await served.state()).toBe('complete');
    expect(await served.load()).toEqual(keySet('a'));
    const empty = keyDirectory(join(directory, 'empty'), { lockFile: readOnly });
    expect(await empty.state()).toBe('empty');
    await expect(empty.create(keySet('b'))).rejects.toMatchObject({
      code: 'STORE_FAILED',
      message: expect.stringContaining('EROFS'),
    });
    expect(readdirSync(join(directory, 'empty'))).toEqual([]);
  });

  it('refuses to load while it is empty', async () => {
    await expect(keyDirectory(directory).load()).rejects.toEqual(refusedWith('STORE_INCOMPLETE', 'holds no keys'));
  });

  it('refuses to finish a bootstrap without a lock, or over a key that is there', async () => {
    mkdirSync(join(directory, '.bootstrap-committed'));
    writeFileSync(join(directory, '.bootstrap-committed/root-ca.key'), 'new');
    await expect(keyDirectory(directory, { lockFile: readOnly }).state()).rejects.toEqual(
      refusedWith('STORE_FAILED', 'cannot be locked to finish that'),
    );
    writeFileSync(join(directory, 'root-ca.key'), 'old');
    await expect(keyDirectory(directory).state()).rejects.toEqual(
      refusedWith('STORE_NOT_EMPTY', 'one of them must be removed by hand'),
    );
    expect(readFileSync(join(directory, 'root-ca.key'), 'utf8')).toBe('old');
  });

  it('is free for the next when it is closed, and not used any more', async () => {
    const first = keyDirectory(directory);
    expect(await first.state()).toBe('empty');
    await expect(keyDirectory(directory).state()).rejects.toMatchObject({ code: 'STORE_LOCKED' });
    await first.close();
    await expect(first.create(keySet('a'))).rejects.toMatchObject({ code: 'STORE_FAILED' });
    expect(await keyDirectory(directory).state()).toBe('empty');
  });
});

describe('a certificate that was being replaced when the process died', () => {
  it('leaves nothing behind after the next start', async () => {
    const store = keyDirectory(directory);
    await store.create(keySet('a'));
    writeFileSync(join(directory, '.rpc.crt.0123456789abcdef.new'), 'half a certif');
    expect(await store.state()).toBe('complete');
    expect(readdirSync(directory).sort()).toEqual([...ALL_FILES].sort());
  });
});

describe('killed by SIGKILL at every step of the first write', () => {
  it('is afterwards either empty and creates cleanly, or complete', { timeout: 360_000 }, async () => {
    const outcomes = { empty: 0, complete: 0 };
    const whole = createAndDie(Infinity);
    expect([whole.signal, whole.stderr]).toEqual([null, '']);
    rmSync(directory, { recursive: true });
    const steps = Number(whole.stdout);
    const between = Array.from({ length: steps - 2 }, (_, index) => index + 1);
    for (const step of [0, ...sampleOf('first write', between, 12), steps - 1]) {
      expect(createAndDie(step).signal).toBe('SIGKILL');
      const store = keyDirectory(directory);
      const state = await store.state();
      outcomes[state]++;
      if (state === 'empty') await store.create(keySet('second'));
      const expected = state === 'empty' ? keySet('second') : { ...keySet('first'), ...ROTATED };
      expect(await store.load()).toEqual(expected);
      const more = state === 'empty' ? [] : ['epochs', 'root-epoch'];
      expect(readdirSync(directory).sort()).toEqual([...ALL_FILES, ...more].sort());
      rmSync(directory, { recursive: true });
    }
    // 16 files with 4 steps each, 11 steps to publish them, and directories. The figure only has to be large enough to
    // include every write.
    expect(steps).toBeGreaterThanOrEqual(90);
    expect(outcomes.empty).toBeGreaterThan(0);
    expect(outcomes.complete).toBeGreaterThan(0);
  });
});
