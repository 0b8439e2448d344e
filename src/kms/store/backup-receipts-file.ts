import { join } from 'node:path';
import { z } from 'zod';
import { DurableFiles } from '../../lib/files/durable-files.ts';
import { readWholeFile } from '../../lib/files/read-file.ts';
import { foldersOf, type ServedLocations } from './served-epochs-file.ts';

const FILE = 'stored-backups.json';
const MAX_BYTES = 1024 * 1024;
const schema = z.object({ version: z.literal(1), receipts: z.array(z.string()) });

/** Never rejects: without the file, the KMS only asks for a new backup. */
export async function readBackupReceipts(locations: ServedLocations): Promise<string[]> {
  const read = async (folder: string): Promise<string[]> =>
    schema.parse(JSON.parse(String(await readWholeFile(join(folder, FILE), MAX_BYTES)))).receipts;
  return (await Promise.all(foldersOf(locations).map((folder) => read(folder).catch(() => [])))).flat();
}

/** Writes to the first folder that takes the file. A KMS without a disk learns from its peers after each start. */
export async function writeBackupReceipts(locations: ServedLocations, receipts: readonly string[]): Promise<void> {
  const folders = foldersOf(locations);
  for (const [at, folder] of folders.entries())
    try {
      return await new DurableFiles().replace(join(folder, FILE), JSON.stringify({ version: 1, receipts }), 0o600);
    } catch (error) {
      if (at === folders.length - 1) throw error;
    }
}
