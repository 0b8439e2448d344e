import { randomBytes } from 'node:crypto';
import { readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import { newestRoot, withoutRoot, withRoot } from '../keys/stored-roots.ts';
import type { StoredKeySet, StoredRoot } from '../keys/key-store.ts';
import type { DurableFiles } from '../../lib/files/durable-files.ts';
import { assertLocked } from './directory-lock.ts';
import { ATTESTATION, EARLIER, NEWEST, readRoot } from './earlier-roots.ts';
import { entriesOf, type Repairs } from './key-files.ts';

const STAGING = '.rotation-staging';
/** A journal: each file is named by the URL-encoded path that it moves to. The rename to this name is the commit. */
const COMMITTED = '.rotation-committed';
/** In the journal: the paths to delete when its files have moved, a line each. */
const REMOVALS = '.remove';
/** Roots that were pending, and were replaced or discarded. */
const REPLACED = 'replaced';
const INFO = 'bootstrap-info.json';

type Entry = readonly [path: string, content: string | Uint8Array];

export interface RootChange {
  /** `single` keeps the newest root at the top of the directory (notes/epochs.md section 11). */
  readonly layout: 'single' | 'keyring';
  readonly before: StoredKeySet;
  readonly epoch: number;
  /** Why the directory is not locked; null if it is. */
  readonly unlocked: string | null;
}

/** `KeyStore.addRoot` on disk. After a crash, `finishAddingRoot` leaves either the old set of roots or the new one. */
export async function addRoot(
  directory: string,
  files: DurableFiles,
  change: RootChange & { readonly root: StoredRoot },
): Promise<void> {
  assertLocked(change.unlocked, `no root is added to ${directory}`);
  await commit(directory, files, addition(change, change.root));
}

/** `KeyStore.discardRoot` on disk, with the same journal. */
export async function discardRoot(directory: string, files: DurableFiles, change: RootChange): Promise<void> {
  assertLocked(change.unlocked, `no root is discarded in ${directory}`);
  await commit(directory, files, removal(change));
}

/** `KeyStore.rootsSetAside` on disk. */
export async function rootsSetAside(directory: string, epoch: number, warn: Repairs): Promise<readonly StoredRoot[]> {
  const roots: StoredRoot[] = [];
  const names = (await entriesOf(join(directory, REPLACED))).filter((name) => name.startsWith(`${epoch}-`));
  for (const folder of names.map((name) => join(directory, REPLACED, name)))
    await readRoot(folder, warn).then(
      (root) => roots.push(root),
      () => warn?.(`${folder} does not hold a whole root`),
    );
  return roots;
}

async function commit(directory: string, files: DurableFiles, entries: readonly Entry[]): Promise<void> {
  const staging = join(directory, STAGING);
  await files.makeDirectory(staging, directory);
  for (const [path, content] of entries)
    await files.writeNew(join(staging, encodeURIComponent(path)), content, path.endsWith('.key') ? 0o600 : 0o644);
  await files.syncDirectory(staging);
  await files.rename(staging, join(directory, COMMITTED), [directory]);
  await finishAddingRoot(directory, files);
}

/** Empty files overwrite the evidence of the previous root where the new one has none. */
function addition({ layout, before, epoch }: RootChange, root: StoredRoot): readonly Entry[] {
  const { bootstrapInfo } = withRoot(before, epoch, root);
  const newest = before.earlierRoots.length;
  const aside = epoch === newest ? pathAside(epoch) : `${EARLIER}/${newest}`;
  return [
    ...rootFiles(`${aside}/`, newestRoot(before)),
    ...(layout === 'single' ? keyFiles('', root) : rootFiles(`${EARLIER}/${epoch}/`, root)),
    [INFO, bootstrapInfo ?? ''],
    [NEWEST, String(epoch)],
  ];
}

/** Without the last rotated root, a single directory has nothing left that a KMS without epochs would refuse. */
function removal({ layout, before, epoch }: RootChange): readonly Entry[] {
  const after = withoutRoot(before, epoch);
  const gone =
    layout === 'keyring' ? [`${EARLIER}/${epoch}`] : epoch > 1 ? [`${EARLIER}/${epoch - 1}`] : [EARLIER, NEWEST];
  return [
    ...rootFiles(`${pathAside(epoch)}/`, newestRoot(before)),
    ...(layout === 'single' ? keyFiles('', after) : []),
    [INFO, after.bootstrapInfo ?? ''],
    [NEWEST, String(epoch - 1)],
    [REMOVALS, [...gone, ...(after.bootstrapInfo === null ? [INFO] : [])].join('\n')],
  ];
}

function pathAside(epoch: number): string {
  return `${REPLACED}/${epoch}-${randomBytes(8).toString('hex')}`;
}

function keyFiles(folder: string, { rootCaCert, rootCaKey, rootK256Key }: StoredRoot): readonly Entry[] {
  return [
    [`${folder}root-ca.crt`, rootCaCert],
    [`${folder}root-ca.key`, rootCaKey],
    [`${folder}root-k256.key`, rootK256Key],
  ];
}

function rootFiles(folder: string, root: StoredRoot): readonly Entry[] {
  return [...keyFiles(folder, root), [`${folder}${ATTESTATION}`, root.attestation ?? '']];
}

/** Discards an uncommitted root and moves a committed one into place. Needs the lock; safe to repeat. */
export async function finishAddingRoot(directory: string, files: DurableFiles): Promise<void> {
  const entries = await readdir(directory);
  if (entries.includes(STAGING)) await rm(join(directory, STAGING), { recursive: true });
  if (!entries.includes(COMMITTED)) return;
  const committed = join(directory, COMMITTED);
  // The copy of a root is in place before the original is overwritten, and the marker comes last.
  const rank = (name: string): number =>
    name.startsWith(REPLACED) ? 0 : name.startsWith(EARLIER) ? 1 : name === NEWEST ? 3 : 2;
  const names = await readdir(committed);
  for (const name of names.filter((each) => each !== REMOVALS).toSorted((a, b) => rank(a) - rank(b))) {
    const path = decodeURIComponent(name);
    if (!/^([\w-]+\/)*\w[\w.-]*$/.test(path))
      throw new KeyStoreError('STORE_MALFORMED', `${join(committed, name)} is not a file of a rotation`);
    let folder = directory;
    for (const part of path.split('/').slice(0, -1)) {
      if (!(await readdir(folder)).includes(part)) await files.makeDirectory(join(folder, part), folder);
      folder = join(folder, part);
    }
    await files.rename(join(committed, name), join(directory, path), [folder, committed]);
  }
  if (names.includes(REMOVALS)) await removeListed(directory, files, join(committed, REMOVALS));
  await files.removeDirectory(committed, directory);
}

async function removeListed(directory: string, files: DurableFiles, list: string): Promise<void> {
  for (const path of (await readFile(list, 'utf8')).split('\n')) {
    if (!/^(epochs(\/\d+)?|root-epoch|bootstrap-info\.json)$/.test(path))
      throw new KeyStoreError('STORE_MALFORMED', `${list} is not a file of a rotation`);
    await rm(join(directory, path), { recursive: true, force: true });
    await files.syncDirectory(dirname(join(directory, path)));
  }
  await files.remove(list);
}

/** For readers without the lock, which could see a mix of two roots. @throws KeyStoreError STORE_INCOMPLETE */
export function assertNoRootHalfAdded(directory: string, entries: readonly string[]): void {
  if (entries.includes(COMMITTED))
    throw new KeyStoreError(
      'STORE_INCOMPLETE',
      `${directory} holds a new root that is not in place yet; nothing is lost: start the KMS with write access to it`,
    );
}
