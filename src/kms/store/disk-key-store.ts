import { lstat, mkdir, readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { KeyStore, StoredKeySet } from '../keys/key-store.ts';
import {
  addRoot,
  assertNoRootHalfAdded,
  discardRoot,
  finishAddingRoot,
  type RootChange,
  rootsSetAside,
} from './add-root.ts';
import { assertLocked, DirectoryLock, type DirectoryLockOptions } from './directory-lock.ts';
import { DurableFiles, isTemporary, type StepObserver } from '../../lib/files/durable-files.ts';
import { EARLIER, NEWEST, newestEpoch, readEarlierRoots, writeEarlierRoots } from './earlier-roots.ts';
import {
  readK256Key,
  readOptionalText,
  readPublicFile,
  readSecretFile,
  type Repairs,
  warnOfOpenDirectory,
} from './key-files.ts';
import { unlessAbsent } from '../../lib/files/read-file.ts';

interface KeyFile {
  readonly name: string;
  /** null for none. */
  readonly content: (keys: StoredKeySet) => string | Uint8Array | null;
  readonly mode: number;
  /** Part of the test for a complete directory (notes/kms.md section 1, seven files). */
  readonly required: boolean;
}

/** In publishing order. Names and content are those of notes/kms.md section 3. */
const FILES: readonly KeyFile[] = [
  { name: 'rpc-domain', content: (keys) => keys.rpcDomain, mode: 0o644, required: false },
  { name: 'bootstrap-info.json', content: (keys) => keys.bootstrapInfo, mode: 0o644, required: false },
  { name: 'tmp-ca.crt', content: (keys) => keys.tmpCaCert, mode: 0o644, required: true },
  { name: 'root-ca.crt', content: (keys) => keys.rootCaCert, mode: 0o644, required: true },
  { name: 'rpc.crt', content: (keys) => keys.rpcCert, mode: 0o644, required: true },
  {
    name: NEWEST,
    content: ({ earlierRoots }) => (earlierRoots.length === 0 ? null : String(earlierRoots.length)),
    mode: 0o644,
    required: false,
  },
  { name: 'tmp-ca.key', content: (keys) => keys.tmpCaKey, mode: 0o600, required: true },
  { name: 'rpc.key', content: (keys) => keys.rpcKey, mode: 0o600, required: true },
  { name: 'root-ca.key', content: (keys) => keys.rootCaKey, mode: 0o600, required: true },
  { name: 'root-k256.key', content: (keys) => keys.rootK256Key, mode: 0o600, required: true },
];

/** The set being written; worthless until it is renamed. */
export const STAGING = '.bootstrap-staging';
/** Complete and durable; the rename that gives it this name is the commit. */
export const COMMITTED = '.bootstrap-committed';

export interface DiskKeyStoreOptions extends DirectoryLockOptions {
  readonly observe?: StepObserver;
}

/**
 * Key directory of notes/kms.md section 3 with an all-or-nothing first write, locked for one process from its first use
 * to `close`.
 *
 * `create` fills a staging directory, makes it durable, renames it (the commit), then moves its files into place.
 * `state` undoes an uncommitted attempt and finishes a committed one, so a crash at any point leaves either no keys or
 * all of them. A directory that another KMS left half-written has no staging directory and is refused. Without a lock,
 * keys can be read but not created.
 */
export function createDiskKeyStore(path: string, options: DiskKeyStoreOptions): KeyStore {
  const directory = resolve(path);
  const load = (): Promise<StoredKeySet> => readKeyDirectory(directory, options.warn);
  const name = `key directory ${directory}`;
  const { files, use, shared } = lockedStore({ layout: 'single', name, folders: [directory], load }, options);
  return {
    ...shared,
    state: () =>
      use((unlocked) => (unlocked === null ? recoverAndInspect(directory, files) : inspectOnly(directory, unlocked))),
    create: (keys) =>
      use(async (unlocked) => {
        assertLocked(unlocked, `no keys are made in ${directory}`);
        await create(directory, files, keys);
      }),
    replaceCertificate: (file, pem) => use(() => files.replace(join(directory, file), pem, 0o644)),
  };
}

interface StorePlace extends Pick<RootChange, 'layout'> {
  /** For errors. */
  readonly name: string;
  /** The first has the roots and the lock. */
  readonly folders: readonly [string, ...string[]];
  readonly load: KeyStore['load'];
}

/** What both layouts do alike. `use` runs one action at a time, after it has finished an interrupted rotation. */
export function lockedStore({ layout, name, folders, load }: StorePlace, options: DiskKeyStoreOptions) {
  const [directory] = folders;
  const files = new DurableFiles(options.observe);
  const alone = oneAtATime();
  const lock = new DirectoryLock(directory, options);
  /** `unlocked` is the reason why there is no lock, or null. */
  const use = async <T>(action: (unlocked: string | null) => Promise<T>): Promise<T> => {
    try {
      for (const folder of folders) await mkdir(folder, { recursive: true, mode: 0o700 });
      const unlocked = await lock.hold();
      return await alone(async () => {
        if (unlocked === null) await finishAddingRoot(directory, files);
        return action(unlocked);
      });
    } catch (cause) {
      if (cause instanceof KeyStoreError) throw cause;
      throw new KeyStoreError('STORE_FAILED', `${name} is not usable`, { cause });
    }
  };
  const shared: Omit<KeyStore, 'state' | 'create' | 'replaceCertificate'> = {
    load: () => use(load),
    addRoot: (epoch, root) =>
      use(async (unlocked) => addRoot(directory, files, { layout, before: await load(), epoch, root, unlocked })),
    discardRoot: (epoch) =>
      use(async (unlocked) => discardRoot(directory, files, { layout, before: await load(), epoch, unlocked })),
    rootsSetAside: (epoch) => use(() => rootsSetAside(directory, epoch, options.warn)),
    close: () => alone(() => lock.close()),
  };
  return { files, use, shared };
}

async function recoverAndInspect(directory: string, files: DurableFiles): Promise<'empty' | 'complete'> {
  const entries = new Set(await readdir(directory));
  for (const name of entries) if (isTemporary(name)) await files.remove(join(directory, name));
  if (entries.has(STAGING)) await discard(directory, STAGING, files);
  if (entries.has(COMMITTED)) await publish(directory, files);
  return inspectKeyDirectory(directory);
}

async function inspectOnly(directory: string, unlocked: string): Promise<'empty' | 'complete'> {
  if (await exists(join(directory, COMMITTED))) {
    throw new KeyStoreError(
      'STORE_FAILED',
      `${directory} holds new keys that are not in place yet, and cannot be locked to finish that: ${unlocked}`,
    );
  }
  return inspectKeyDirectory(directory);
}

/**
 * Whether a directory holds a key set. Changes nothing.
 * @throws KeyStoreError STORE_INCOMPLETE, STORE_MALFORMED; the system's error
 */
export async function inspectKeyDirectory(directory: string): Promise<'empty' | 'complete'> {
  const entries = new Set(await readdir(directory));
  assertNoRootHalfAdded(directory, [...entries]);
  const required = FILES.filter((file) => file.required);
  const missing = required.filter((file) => !entries.has(file.name));
  if (missing.length === 0) return 'complete';
  if (missing.length === required.length && (await newestEpoch(directory)) === 0) return 'empty';
  const names = missing.map((file) => file.name).join(', ');
  throw new KeyStoreError(
    'STORE_INCOMPLETE',
    `${directory} holds part of a key set (missing: ${names}); keep it, and restore a backup or join a replica in another directory`,
  );
}

async function discard(directory: string, name: string, files: DurableFiles): Promise<void> {
  const discarded = join(directory, name);
  for (const entry of await readdir(discarded, { withFileTypes: true }))
    await (entry.isDirectory() ? discard(discarded, entry.name, files) : files.remove(join(discarded, entry.name)));
  await files.removeDirectory(discarded, directory);
}

/** Moves every file of the committed set that is not in place yet; safe to repeat. */
async function publish(directory: string, files: DurableFiles): Promise<void> {
  const committed = join(directory, COMMITTED);
  const waiting = new Set(await readdir(committed));
  // Fails if there is one already.
  if (waiting.has(EARLIER))
    await files.rename(join(committed, EARLIER), join(directory, EARLIER), [committed, directory]);
  for (const { name, required } of FILES) {
    if (!waiting.has(name)) continue;
    if (required && (await exists(join(directory, name)))) {
      throw new KeyStoreError(
        'STORE_NOT_EMPTY',
        `${name} exists in ${directory} and in ${COMMITTED}; one of them must be removed by hand`,
      );
    }
    await files.rename(join(committed, name), join(directory, name), [committed, directory]);
  }
  await files.removeDirectory(committed, directory);
}

async function create(directory: string, files: DurableFiles, keys: StoredKeySet): Promise<void> {
  if ((await recoverAndInspect(directory, files)) !== 'empty')
    throw new KeyStoreError('STORE_NOT_EMPTY', `${directory} holds keys already`);
  const staging = join(directory, STAGING);
  await files.makeDirectory(staging, directory);
  for (const { name, content, mode } of FILES) {
    const text = content(keys);
    if (text !== null) await files.writeNew(join(staging, name), text, mode);
  }
  await writeEarlierRoots(staging, files, keys.earlierRoots);
  await files.syncDirectory(staging);
  await removeLeftover(directory, files, keys);
  await files.rename(staging, join(directory, COMMITTED), [directory]);
  await publish(directory, files);
}

/** The response of an older Bootstrap would be published as that of this root. */
async function removeLeftover(directory: string, files: DurableFiles, { bootstrapInfo }: StoredKeySet): Promise<void> {
  const leftover = join(directory, 'bootstrap-info.json');
  if (bootstrapInfo !== null || !(await exists(leftover))) return;
  await files.remove(leftover);
  await files.syncDirectory(directory);
}

export async function readKeyDirectory(directory: string, warn: Repairs): Promise<StoredKeySet> {
  if ((await inspectKeyDirectory(directory)) !== 'complete')
    throw new KeyStoreError('STORE_INCOMPLETE', `${directory} holds no keys`);
  await warnOfOpenDirectory(directory, warn);
  const secret = (name: string): Promise<Buffer> => readSecretFile(join(directory, name), warn);
  const text = async (name: string): Promise<string> => (await readPublicFile(join(directory, name))).toString('utf8');
  return {
    tmpCaKey: (await secret('tmp-ca.key')).toString('utf8'),
    tmpCaCert: await text('tmp-ca.crt'),
    rootCaKey: (await secret('root-ca.key')).toString('utf8'),
    rootCaCert: await text('root-ca.crt'),
    rpcKey: (await secret('rpc.key')).toString('utf8'),
    rpcCert: await text('rpc.crt'),
    rootK256Key: await readK256Key(join(directory, 'root-k256.key'), warn),
    earlierRoots: await readEarlierRoots(directory, await newestEpoch(directory), warn),
    rpcDomain: (await readOptionalText(directory, 'rpc-domain'))?.trim() ?? null,
    bootstrapInfo: (await readOptionalText(directory, 'bootstrap-info.json')) || null,
  };
}

/** Only a clear "no such file" may count as absent; anything else must not lead to new keys. */
async function exists(path: string): Promise<boolean> {
  return (await unlessAbsent(lstat(path))) !== null;
}
