import { randomBytes } from 'node:crypto';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { KeyStoreError } from '../../errors/key-store-error.js';
import { newestRoot, withRoot } from '../../kms/epochs/stored-roots.js';
import type { StoredKeySet, StoredRoot } from '../../kms/key-store.js';
import type { DurableFiles } from './durable-files.js';
import { ATTESTATION, EARLIER, NEWEST } from './earlier-roots.js';

const STAGING = '.rotation-staging';
/** A journal: each file is named by the URL-encoded path that it moves to. The rename to this name is the commit. */
const COMMITTED = '.rotation-committed';
/** Roots that were pending when another one was registered for their epoch. */
const REPLACED = 'replaced';

type Entry = readonly [path: string, content: string | Uint8Array];

export interface RootAddition {
  /** `single` keeps the newest root at the top of the directory (spec/epochs.md section 11). */
  readonly layout: 'single' | 'keyring';
  readonly before: StoredKeySet;
  readonly epoch: number;
  readonly root: StoredRoot;
  /** Why the directory is not locked; null if it is. */
  readonly unlocked: string | null;
}

/** `KeyStore.addRoot` on disk. After a crash, `finishAddingRoot` leaves either the old set of roots or the new one. */
export async function addRoot(directory: string, files: DurableFiles, addition: RootAddition): Promise<void> {
  if (addition.unlocked !== null)
    throw new KeyStoreError(
      'STORE_FAILED',
      `no root is added to ${directory}, which cannot be locked: ${addition.unlocked}`,
    );
  const entries = changes(addition);
  const staging = join(directory, STAGING);
  await files.makeDirectory(staging, directory);
  for (const [path, content] of entries)
    await files.writeNew(join(staging, encodeURIComponent(path)), content, path.endsWith('.key') ? 0o600 : 0o644);
  await files.syncDirectory(staging);
  await files.rename(staging, join(directory, COMMITTED), [directory]);
  await finishAddingRoot(directory, files);
}

/** Empty files overwrite the evidence of the previous root where the new one has none. */
function changes({ layout, before, epoch, root }: RootAddition): readonly Entry[] {
  const { bootstrapInfo } = withRoot(before, epoch, root);
  const newest = before.earlierRoots.length;
  const aside = epoch === newest ? `${REPLACED}/${epoch}-${randomBytes(8).toString('hex')}` : `${EARLIER}/${newest}`;
  return [
    ...rootFiles(`${aside}/`, newestRoot(before)),
    ...(layout === 'single' ? keyFiles('', root) : rootFiles(`${EARLIER}/${epoch}/`, root)),
    ['bootstrap-info.json', bootstrapInfo ?? ''],
    [NEWEST, String(epoch)],
  ];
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
  for (const name of (await readdir(committed)).toSorted((a, b) => rank(a) - rank(b))) {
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
  await files.removeDirectory(committed, directory);
}

/** For readers without the lock, which could see a mix of two roots. @throws KeyStoreError STORE_INCOMPLETE */
export function assertNoRootHalfAdded(directory: string, entries: readonly string[]): void {
  if (entries.includes(COMMITTED))
    throw new KeyStoreError(
      'STORE_INCOMPLETE',
      `${directory} holds a new root that is not in place yet; nothing is lost: start the KMS with write access to it`,
    );
}
