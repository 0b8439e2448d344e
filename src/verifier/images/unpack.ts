import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { TarError, TarReader } from '../../lib/encoding/tar.js';
import { isFileName } from './image-folder.js';
import { damaged } from './wrong-files.js';

/** Most bytes of an archive when unpacked; enough for an image with its root file system. */
const MAX_BYTES = 2 ** 31;

/** Later members of the same name would replace earlier ones; no image has any. */
async function create(path: string, name: string): Promise<FileHandle> {
  return open(path, 'wx', 0o600).catch((error: unknown) => {
    const isTwice = error instanceof Error && 'code' in error && error.code === 'EEXIST';
    throw isTwice ? damaged(`the archive has ${name} twice`, error) : error;
  });
}

/**
 * Writes the files at the top of a tar archive into an empty folder. Members in folders are left out: no file of an
 * image is in one. So nothing is ever written outside.
 * @throws AppraisalError IMAGE_NOT_VERIFIABLE; errors of the file system
 */
export async function unpack(archive: AsyncIterable<Uint8Array>, folder: string, maxBytes = MAX_BYTES): Promise<void> {
  const reader = new TarReader();
  let file: FileHandle | null = null;
  let left = maxBytes;
  try {
    for await (const chunk of archive) {
      if ((left -= chunk.length) < 0) throw damaged(`the archive has more than ${maxBytes} bytes`);
      for (const piece of reader.read(chunk)) {
        if (piece instanceof Uint8Array) await file?.writeFile(piece);
        else {
          await file?.close();
          file = null;
          const name = piece.name.replace(/^(\.\/)+/, '');
          if (isFileName(name)) file = await create(join(folder, name), name);
        }
      }
    }
    reader.end();
  } catch (cause) {
    throw cause instanceof TarError ? damaged(cause.message, cause) : cause;
  } finally {
    await file?.close();
  }
}
