import { chmod, lstat, mkdir, mkdtemp, rename, rm, rmdir, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { ListenError } from '../../lib/errors/listen-error.ts';
import { unlessAbsent } from '../../lib/files/read-file.ts';
import { isAlive } from '../../lib/files/live-socket.ts';

/** Longest socket path in bytes, without the final zero (unix(7)). macOS and the BSDs have less room than Linux. */
export const MAX_SOCKET_PATH = process.platform === 'linux' ? 107 : 103;

/** A socket file created by this process. */
export interface SocketFile {
  /** False once the file was removed or replaced. */
  isThere(): Promise<boolean>;
  /** Removes the file, unless another one has replaced it. */
  remove(): Promise<void>;
}

/**
 * Puts a listening socket in place at `path` with permission bits `mode`, in one step. It is bound in a private folder
 * beside `path`, given its mode, and renamed over a stale socket: nobody ever finds a socket with the wrong mode, or
 * none at all. Missing folders are made.
 *
 * `bind` starts listening at the path it is given. Throws ListenError: ADDRESS_IN_USE when a live server answers at
 * `path`, NOT_A_SOCKET when another kind of file is there, FOLDER_MISSING, PATH_TOO_LONG.
 */
export async function placeSocketFile(
  path: string,
  mode: number,
  bind: (path: string) => Promise<void>,
): Promise<SocketFile> {
  const folder = dirname(path);
  await mkdir(folder, { recursive: true, mode: 0o755 }).catch((cause: unknown) => {
    throw new ListenError('FOLDER_MISSING', `there is no folder ${folder} to put a socket in`, { cause });
  });
  await requireReplaceable(path);
  const workshop = await mkdtemp(join(folder, '.s'));
  try {
    const fresh = join(workshop, 's');
    if (Buffer.byteLength(fresh) > MAX_SOCKET_PATH) {
      throw new ListenError(
        'PATH_TOO_LONG',
        `no socket can be bound in ${folder}: a path may have ${MAX_SOCKET_PATH} bytes`,
      );
    }
    await bind(fresh);
    await chmod(fresh, mode);
    await rename(fresh, path);
  } finally {
    await rm(workshop, { recursive: true, force: true });
  }
  const placed = await lstat(path);
  const isThere = async (): Promise<boolean> => {
    const found = await unlessAbsent(lstat(path));
    return found?.dev === placed.dev && found.ino === placed.ino;
  };
  return { isThere, remove: async () => void ((await isThere()) && (await unlessAbsent(unlink(path)))) };
}

/** Only a socket without a listening server may be replaced, or an empty folder. */
async function requireReplaceable(path: string): Promise<void> {
  const found = await unlessAbsent(lstat(path));
  if (found === null) return;
  // Docker makes a folder when a container that mounts the socket starts before its server.
  if (found.isDirectory())
    return rmdir(path).catch((cause: unknown) => {
      throw new ListenError('NOT_A_SOCKET', `${path} is a folder, not a socket, and cannot be removed`, { cause });
    });
  if (!found.isSocket()) throw new ListenError('NOT_A_SOCKET', `${path} exists and is not a socket`);
  if (await isAlive(path)) throw new ListenError('ADDRESS_IN_USE', `another server is listening on ${path}`);
}
