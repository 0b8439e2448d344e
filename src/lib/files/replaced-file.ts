// A file that is mounted alone, as by `docker run -v ./policy.json:/policy.json`, keeps its old content when a new file
// takes its name outside. Every careful editor saves in that way.
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { FileError } from './read-file.ts';

/**
 * Returns a function that throws FileError FILE_REPLACED once the file at `path` is known to be left over. Call it when
 * the file's status has changed. It knows more if it has seen the file before.
 */
export function replacementCheck(path: string): () => void {
  let first = { identity: '', name: '', hasLinks: false };
  return () => {
    const now = look(path);
    if (now === null) return;
    if (now.identity !== first.identity) first = now;
    // Some file systems count no links at all, and some kernels do not mark the source of a mount as deleted.
    if (now.isDeleted || now.name !== first.name || (first.hasLinks && !now.hasLinks))
      throw new FileError('FILE_REPLACED', `${path} is mounted alone, and was replaced outside: mount its folder`);
  };
}

/** null for a file that cannot be examined, which its reader reports. */
function look(path: string) {
  try {
    const { dev, ino, nlink } = statSync(path);
    const source = mountSource(path);
    const identity = `${dev}:${ino}:${source === ''}`;
    return { identity, name: basename(source), hasLinks: nlink > 0, isDeleted: source.endsWith('//deleted') };
  } catch {
    return null;
  }
}

/** The path outside of the file that is mounted at `path` (proc_pid_mountinfo(5)); "" if none is known to be. */
function mountSource(path: string): string {
  try {
    const escaped = realpathSync(path).replaceAll(
      /[ \t\n\\]/g,
      (one) => `\\${one.charCodeAt(0).toString(8).padStart(3, '0')}`,
    );
    const mounts = readFileSync('/proc/self/mountinfo', 'utf8').split('\n');
    return mounts.map((line) => line.split(' ')).findLast((fields) => fields[4] === escaped)?.[3] ?? '';
  } catch {
    return '';
  }
}
