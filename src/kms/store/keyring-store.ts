import { readdir, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { allRoots, asNewest } from '../keys/stored-roots.ts';
import type { KeyStore, StoredKeySet } from '../keys/key-store.ts';
import { assertNoRootHalfAdded } from './add-root.ts';
import { assertLocked } from './directory-lock.ts';
import { COMMITTED, type DiskKeyStoreOptions, lockedStore, STAGING } from './disk-key-store.ts';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { EARLIER, NEWEST, readEarlierRoots, readEpochMarker, readRoot, writeEarlierRoots } from './earlier-roots.ts';
import { entriesOf, readOptionalText, warnOfOpenDirectory } from './key-files.ts';
import { type KeyDirectories, loadTlsFiles, type TlsFileOptions, writeTlsFiles } from './tls-files.ts';

/**
 * The two directories of notes/epochs.md section 11.2: the roots of every epoch in the keyring, and in `certDir` only what
 * can be made again. The keyring is locked, staged and committed like the single directory of `createDiskKeyStore`.
 */
export function createKeyringStore(paths: KeyDirectories, options: DiskKeyStoreOptions & TlsFileOptions): KeyStore {
  const [keyringDir, certDir] = [resolve(paths.keyringDir), resolve(paths.certDir)];
  const load = (): Promise<StoredKeySet> => readKeyring({ keyringDir, certDir }, options, files);
  const name = `keyring ${keyringDir} with ${certDir}`;
  const { files, use, shared } = lockedStore(
    { layout: 'keyring', name, folders: [keyringDir, certDir], load },
    options,
  );

  async function state(unlocked: string | null): Promise<'empty' | 'complete'> {
    if (unlocked === null) await recover(keyringDir, files);
    return inspectKeyring({ keyringDir, certDir });
  }

  return {
    ...shared,
    state: () => use(state),
    create: (keys) =>
      use(async (unlocked) => {
        assertLocked(unlocked, `no keys are made in ${keyringDir}`);
        if ((await state(null)) !== 'empty')
          throw new KeyStoreError('STORE_NOT_EMPTY', `${keyringDir} holds keys already`);
        // First, so that an unwritable certDir fails before there are roots.
        if (keys.rpcDomain !== null) await files.replace(join(certDir, 'rpc-domain'), keys.rpcDomain, 0o644);
        await commit(keyringDir, files, keys);
        await recover(keyringDir, files);
        await writeTlsFiles({ keyringDir, certDir }, keys, files);
      }),
    replaceCertificate: (file, pem) =>
      use(async () => {
        const folder = file === 'root-ca.crt' ? folderOf(keyringDir, await readEpochMarker(keyringDir)) : certDir;
        await files.replace(join(folder, file), pem, 0o644);
      }),
  };
}

const folderOf = (keyringDir: string, epoch: number): string => join(keyringDir, EARLIER, String(epoch));

export async function readKeyring(
  { keyringDir, certDir }: KeyDirectories,
  options: TlsFileOptions,
  files = new DurableFiles(),
): Promise<StoredKeySet> {
  if ((await inspectKeyring({ keyringDir, certDir })) === 'empty')
    throw new KeyStoreError('STORE_INCOMPLETE', `${keyringDir} holds no keys`);
  await warnOfOpenDirectory(keyringDir, options.warn);
  const newest = await readEpochMarker(keyringDir);
  const root = asNewest(await readRoot(folderOf(keyringDir, newest), options.warn));
  const domain = (await readOptionalText(certDir, 'rpc-domain')) ?? (await readOptionalText(keyringDir, 'rpc-domain'));
  const rpcDomain = domain?.trim() ?? null;
  const earlierRoots = await readEarlierRoots(keyringDir, newest, options.warn);
  return {
    ...root,
    earlierRoots,
    ...(await loadTlsFiles({ keyringDir, certDir }, earlierRoots[0] ?? root, files, {
      ...options,
      domain: options.domain || (rpcDomain ?? ''),
    })),
    rpcDomain,
    bootstrapInfo: root.bootstrapInfo ?? ((await readOptionalText(keyringDir, 'bootstrap-info.json')) || null),
  };
}

/**
 * Whether a keyring holds roots. With any trace of earlier keys it is not empty: new roots would change every derived key.
 * @throws KeyStoreError STORE_INCOMPLETE; the system's error
 */
export async function inspectKeyring({ keyringDir, certDir }: KeyDirectories): Promise<'empty' | 'complete'> {
  const [keyring, certs] = [await entriesOf(keyringDir), await entriesOf(certDir)];
  assertNoRootHalfAdded(keyringDir, keyring);
  const incomplete = (message: string): KeyStoreError => new KeyStoreError('STORE_INCOMPLETE', message);
  const hasRoots = (names: readonly string[]): boolean =>
    names.includes('root-k256.key') || names.includes('root-ca.key');
  if (keyring.includes(NEWEST) && !hasRoots(keyring)) return 'complete';
  if (hasRoots(keyring) || hasRoots(certs))
    throw incomplete(
      `${hasRoots(keyring) ? keyringDir : certDir} holds root keys in the single-directory layout: name it in core.cert_dir, and remove core.keyring_dir`,
    );
  if (keyring.includes(COMMITTED) || (await entriesOf(join(keyringDir, EARLIER))).length > 0)
    throw incomplete(
      `${keyringDir} holds root keys but no ${NEWEST}; keep it, and restore a backup or join a replica in another directory`,
    );
  if (certs.includes('rpc.key') || certs.includes('rpc.crt') || certs.includes(COMMITTED))
    throw incomplete(
      `${keyringDir} is empty, but ${certDir} belongs to a KMS that had root keys: mount its keyring, or empty both by hand`,
    );
  return 'empty';
}

async function commit(directory: string, files: DurableFiles, keys: StoredKeySet): Promise<void> {
  const staging = join(directory, STAGING);
  await files.makeDirectory(staging, directory);
  await writeEarlierRoots(staging, files, allRoots(keys));
  // Upstream dstack has only the last of these here. The others could not be made again either.
  const texts = {
    'rpc-domain': keys.rpcDomain,
    'bootstrap-info.json': keys.bootstrapInfo,
    [NEWEST]: String(keys.earlierRoots.length),
  };
  for (const [name, text] of Object.entries(texts))
    if (text !== null) await files.writeNew(join(staging, name), text, 0o644);
  await files.syncDirectory(staging);
  // A leftover would be published as the evidence of these roots.
  await rm(join(directory, 'bootstrap-info.json'), { force: true });
  await files.rename(staging, join(directory, COMMITTED), [directory]);
}

/** Discards uncommitted roots, and moves committed ones into place with the marker last. Safe to repeat. */
async function recover(directory: string, files: DurableFiles): Promise<void> {
  await rm(join(directory, STAGING), { recursive: true, force: true });
  if (!(await readdir(directory)).includes(COMMITTED)) return;
  const committed = join(directory, COMMITTED);
  const waiting = await readdir(committed);
  for (const name of [EARLIER, 'rpc-domain', 'bootstrap-info.json', NEWEST])
    if (waiting.includes(name))
      await files.rename(join(committed, name), join(directory, name), [committed, directory]);
  await files.removeDirectory(committed, directory);
}
