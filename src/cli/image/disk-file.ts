import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { basename } from 'node:path';
import { ByteSource } from '../../attestation/launch/image-files/byte-source.ts';
import { FileError } from '../../lib/files/read-file.ts';

/**
 * Lets `work` read the parts that it needs of a large regular file.
 * @throws FileError; what `work` throws
 */
export function withDiskFile<T>(path: string, work: (disk: ByteSource) => T): T {
  // Without O_NONBLOCK, opening a pipe would wait for a writer.
  const fd = reading(path, () => openSync(path, constants.O_RDONLY | constants.O_NONBLOCK));
  const read = (offset: number, length: number): Buffer => {
    const bytes = Buffer.alloc(length);
    for (let filled = 0; filled < length;) {
      const count = reading(path, () => readSync(fd, bytes, filled, length - filled, offset + filled));
      if (count === 0) throw new FileError('FILE_REPLACED', `${path} became shorter while it was read`);
      filled += count;
    }
    return bytes;
  };
  try {
    const stats = fstatSync(fd);
    if (!stats.isFile()) throw new FileError('FILE_NOT_REGULAR', `${path} is not a regular file`);
    return work(new ByteSource(basename(path), stats.size, read));
  } finally {
    closeSync(fd);
  }
}

function reading<T>(path: string, call: () => T): T {
  try {
    return call();
  } catch (cause) {
    throw new FileError('FILE_UNREADABLE', `cannot read ${path}`, { cause });
  }
}
