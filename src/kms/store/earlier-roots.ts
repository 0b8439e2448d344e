import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { printable } from '../../lib/encoding/printable.ts';
import { KeyStoreError } from '../../lib/errors/key-store-error.ts';
import type { StoredRoot } from '../keys/key-store.ts';
import type { DurableFiles } from '../../lib/files/durable-files.ts';
import { readK256Key, readOptionalText, readPublicFile, readSecretFile, type Repairs } from './key-files.ts';

/** Folder of a key directory with the roots before the last rotation, a folder for each epoch (notes/epochs.md section 11.1). */
export const EARLIER = 'epochs';
/** The file that says which epoch the roots beside it are of. */
export const NEWEST = 'root-epoch';
/** Versioned attestation over the root keys beside it; optional. */
export const ATTESTATION = 'root-attestation';

/**
 * The epoch of the newest root in a key directory.
 * @throws KeyStoreError STORE_MALFORMED; STORE_INCOMPLETE when there are earlier roots and it is not known
 */
export async function newestEpoch(directory: string): Promise<number> {
  const entries = await readdir(directory);
  const epoch = await readEpochMarker(directory);
  if (epoch === 0 && entries.includes(EARLIER) && (await readdir(join(directory, EARLIER))).length > 0)
    throw new KeyStoreError(
      'STORE_INCOMPLETE',
      `${directory} has root keys from before a rotation in ${EARLIER}, but ${NEWEST} does not say of which epoch the others are; restore it from a backup`,
    );
  return epoch;
}

/** The number in `root-epoch`; 0 without that file. @throws KeyStoreError STORE_MALFORMED */
export async function readEpochMarker(directory: string): Promise<number> {
  const text = (await readOptionalText(directory, NEWEST))?.trim() ?? '0';
  if (!/^(0|[1-9]\d{0,2})$/.test(text))
    throw new KeyStoreError('STORE_MALFORMED', `${NEWEST} in ${directory} is "${printable(text.slice(0, 20))}"`);
  return Number(text);
}

/** @throws KeyStoreError STORE_INCOMPLETE, STORE_MALFORMED */
export async function readEarlierRoots(
  directory: string,
  newest: number,
  warn: Repairs,
): Promise<readonly StoredRoot[]> {
  const roots: StoredRoot[] = [];
  for (let epoch = 0; epoch < newest; epoch++)
    roots.push(await readRoot(join(directory, EARLIER, String(epoch)), warn));
  return roots;
}

export async function readRoot(folder: string, warn: Repairs): Promise<StoredRoot> {
  const present = new Set(await readdir(folder).catch(() => []));
  const missing = ['root-ca.crt', 'root-ca.key', 'root-k256.key'].filter((name) => !present.has(name));
  if (missing.length > 0)
    throw new KeyStoreError(
      'STORE_INCOMPLETE',
      `root keys are missing: ${missing.join(', ')} in ${folder}; restore them from a backup or another KMS`,
    );
  const attestation = new Uint8Array(present.has(ATTESTATION) ? await readPublicFile(join(folder, ATTESTATION)) : []);
  return {
    ...(attestation.length === 0 ? {} : { attestation }),
    rootCaKey: (await readSecretFile(join(folder, 'root-ca.key'), warn)).toString('utf8'),
    rootCaCert: (await readPublicFile(join(folder, 'root-ca.crt'))).toString('utf8'),
    rootK256Key: await readK256Key(join(folder, 'root-k256.key'), warn),
  };
}

/** Creates the folder in `directory`, durable but for the name of the folder itself. */
export async function writeEarlierRoots(
  directory: string,
  files: DurableFiles,
  roots: readonly StoredRoot[],
): Promise<void> {
  if (roots.length === 0) return;
  const earlier = join(directory, EARLIER);
  await files.makeDirectory(earlier, directory);
  for (const [epoch, { rootCaCert, rootCaKey, rootK256Key, attestation }] of roots.entries()) {
    const folder = join(earlier, String(epoch));
    await files.makeDirectory(folder, earlier);
    await files.writeNew(join(folder, 'root-ca.crt'), rootCaCert, 0o644);
    await files.writeNew(join(folder, 'root-ca.key'), rootCaKey, 0o600);
    await files.writeNew(join(folder, 'root-k256.key'), rootK256Key, 0o600);
    if (attestation !== undefined) await files.writeNew(join(folder, ATTESTATION), attestation, 0o644);
    await files.syncDirectory(folder);
  }
}
