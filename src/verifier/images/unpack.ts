import { closeSync, existsSync, mkdirSync, openSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { TarError, TarReader } from '../../lib/encoding/tar.ts';
import { CHECKSUM_FILE, isFileName } from './image-folder.ts';
import { damaged } from './wrong-files.ts';

/** Most bytes of an archive when unpacked; enough for an image with its root file system. */
const MAX_BYTES = 2 ** 31;

/** Holds the archive's folders until it is known which has the image. No member can have this name. */
const FOLDERS = '.folders';

/**
 * Writes the files of an image from a tar archive into an empty folder. They are at the top of the archive or, as in a
 * release, in one folder there. Only members with plain names are written, so nothing is ever written outside.
 * It writes synchronously, for the reason that `measureImage` gives.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE; errors of the file system
 */
export async function unpack(archive: AsyncIterable<Uint8Array>, folder: string, maxBytes = MAX_BYTES): Promise<void> {
  const reader = new TarReader();
  let file: number | null = null;
  const close = (): void => {
    const open = file;
    file = null;
    if (open !== null) closeSync(open);
  };
  let left = maxBytes;
  try {
    for await (const chunk of archive) {
      if ((left -= chunk.length) < 0) throw damaged(`the archive has more than ${maxBytes} bytes`);
      for (const piece of reader.read(chunk)) {
        if (!(piece instanceof Uint8Array)) {
          close();
          file = createMember(folder, piece.name.replace(/^(\.\/)+/, ''));
        } else if (file !== null) writeFileSync(file, piece);
      }
    }
    reader.end();
    close();
    liftImage(folder);
  } catch (cause) {
    throw cause instanceof TarError ? damaged(cause.message, cause) : cause;
  } finally {
    close();
    rmSync(join(folder, FOLDERS), { recursive: true, force: true });
  }
}

/** The descriptor of its file; null for a member that is no file of an image. */
function createMember(folder: string, name: string): number | null {
  const parts = name.split('/');
  if (parts.length > 2 || !parts.every(isFileName)) return null;
  const path = parts.length === 1 ? join(folder, name) : join(folder, FOLDERS, name);
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  // Refuses a name that the archive has twice, since the second file would replace the first.
  try {
    return openSync(path, 'wx', 0o600);
  } catch (error) {
    const isTwice = error instanceof Error && 'code' in error && error.code === 'EEXIST';
    throw isTwice ? damaged(`the archive has ${name} twice`, error) : error;
  }
}

/** Moves the image to the top, if it is in one of the archive's folders. */
function liftImage(folder: string): void {
  const isImage = (path: string): boolean => existsSync(join(path, CHECKSUM_FILE));
  const folders = join(folder, FOLDERS);
  if (isImage(folder) || !existsSync(folders)) return;
  const [image, other] = readdirSync(folders)
    .map((name) => join(folders, name))
    .filter(isImage);
  if (other !== undefined) throw damaged('the archive has more than one image');
  if (image !== undefined) for (const name of readdirSync(image)) renameSync(join(image, name), join(folder, name));
}
