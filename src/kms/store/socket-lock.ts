// A lock for processes without the addon. Each listens on a socket of its own beside the lock file, and then looks for
// the others. Of two that start together at least one finds the other, and the socket of a dead one refuses connections.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readdir, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { dirname, join, normalize } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { EvidenceSourceError } from '../../lib/errors/evidence-source-error.ts';
import { type FileLock, type LockFileRequest } from '../../native/binding.ts';
import { isAlive } from '../../lib/files/live-socket.ts';

/** That of macOS. Some versions of Node cut a longer path in silence. */
const MAX_PATH_BYTES = 103;

/** null where the folder can have no socket. @throws EvidenceSourceError DEVICE_BUSY */
export async function lockBySocket({ path, pollIntervalMs, deadlineMs }: LockFileRequest): Promise<FileLock | null> {
  const prefix = `${normalize(path)}-`;
  const until = performance.now() + deadlineMs;
  for (;;) {
    const own = prefix + randomBytes(4).toString('hex');
    if (Buffer.byteLength(own) > MAX_PATH_BYTES) return null;
    const server = createServer((socket) => socket.destroy())
      .on('error', () => undefined)
      .unref();
    try {
      await once(server.listen(own), 'listening');
      if (await isAlone(own, prefix)) return { release: () => void server.close() };
    } catch {
      server.close();
      return null;
    }
    server.close();
    if (performance.now() >= until)
      throw new EvidenceSourceError('DEVICE_BUSY', `${path} is locked by another process`);
    await sleep(pollIntervalMs * (0.5 + Math.random()));
  }
}

async function isAlone(own: string, prefix: string): Promise<boolean> {
  const folder = dirname(own);
  const sockets = (await readdir(folder)).map((name) => join(folder, name)).filter((each) => each.startsWith(prefix));
  const others = sockets.filter((each) => each !== own);
  // Before this process listened, a holder may have taken its socket for a dead one.
  if ((await Promise.all(others.map(isAlive))).includes(true) || !(await isAlive(own))) return false;
  await Promise.all(others.map((each) => rm(each, { force: true })));
  return true;
}
