import { randomBytes } from 'node:crypto';
import { constants } from 'node:fs';
import { mkdir, open, rename, rmdir, unlink, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

/** Called before and after every step that changes the disk; tests kill the process there. */
export type StepObserver = (step: string) => void;

/** Text in parts is never in memory as a whole. */
type Content = string | Uint8Array | Generator<string>;

export interface FileOwner {
  readonly uid: number;
  readonly gid: number;
}

/** Names of the temporary files of `replace`. */
const TEMPORARY = /^\..+\.[0-9a-f]{1,16}\.new$/;

/** True for the name of a temporary file of `replace`: of a running process, or left by a crashed one. */
export function isTemporary(name: string): boolean {
  return TEMPORARY.test(name);
}

/** File operations that are on the disk when they return, each reported to `observe`. */
export class DurableFiles {
  readonly #observe: StepObserver;
  readonly #ignoresUmask: boolean;

  constructor(observe: StepObserver = () => undefined, { ignoresUmask = false } = {}) {
    this.#ignoresUmask = ignoresUmask;
    this.#observe = observe;
  }

  /**
   * Creates `path` with `mode`, writes and fsyncs it. Fails if it exists, so that nothing is ever overwritten in place.
   */
  async writeNew(path: string, content: Content, mode: number, owner?: FileOwner): Promise<void> {
    this.#observe(`open ${path}`);
    const file = await open(
      path,
      constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW,
      mode,
    );
    try {
      if (owner !== undefined) await file.chown(owner.uid, owner.gid);
      // The umask can remove bits of the mode but never add any. Some file systems refuse every chmod.
      if (this.#ignoresUmask) await file.chmod(mode).catch(() => undefined);
      this.#observe(`write ${path}`);
      await writeFile(file, content);
      this.#observe(`sync ${path}`);
      await file.sync();
    } catch (error) {
      throw naming(path, error);
    } finally {
      await file.close();
    }
    this.#observe(`written ${path}`);
  }

  /**
   * Replaces the content of `path` atomically: after a crash it has the old content or the new, after an error (e.g. a
   * full disk) the old.
   */
  async replace(path: string, content: Content, mode: number, owner?: FileOwner): Promise<void> {
    // The process id would not be unique: containers that share a volume can each have the id 1.
    const temporary = join(dirname(path), `.${basename(path)}.${randomBytes(8).toString('hex')}.new`);
    try {
      await this.writeNew(temporary, content, mode, owner);
      await this.rename(temporary, path, [dirname(path)]);
    } catch (error) {
      // A partial file would only keep the disk full.
      await unlink(temporary).catch(() => undefined);
      throw error;
    }
  }

  /** Renames and makes the new name durable. */
  async rename(from: string, to: string, directories: readonly string[]): Promise<void> {
    this.#observe(`rename ${to}`);
    await rename(from, to);
    this.#observe(`renamed ${to}`);
    for (const directory of directories) await this.syncDirectory(directory);
  }

  async makeDirectory(path: string, parent: string): Promise<void> {
    this.#observe(`mkdir ${path}`);
    await mkdir(path, { mode: 0o700 });
    await this.syncDirectory(parent);
  }

  async removeDirectory(path: string, parent: string): Promise<void> {
    this.#observe(`rmdir ${path}`);
    await rmdir(path);
    await this.syncDirectory(parent);
  }

  async remove(path: string): Promise<void> {
    this.#observe(`unlink ${path}`);
    await unlink(path);
  }

  async syncDirectory(path: string): Promise<void> {
    // Windows refuses to sync a folder. Only commands on a user's files run there, and no service.
    if (process.platform === 'win32') return;
    this.#observe(`sync ${path}`);
    const directory = await open(path, constants.O_RDONLY | constants.O_DIRECTORY);
    try {
      await directory.sync();
    } finally {
      await directory.close();
    }
  }
}

/** Adds the path to an error: a failed write through a handle, e.g. on a full disk, does not name the file. */
function naming(path: string, error: unknown): unknown {
  if (error instanceof Error && !error.message.includes(path)) error.message += ` '${path}'`;
  return error;
}
