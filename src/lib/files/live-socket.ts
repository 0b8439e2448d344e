import { once } from 'node:events';
import { connect } from 'node:net';

/** False only for a stale or missing socket. Any other outcome, a full queue included, counts as a live server. */
export function isAlive(path: string): Promise<boolean> {
  const socket = connect(path);
  return once(socket, 'connect')
    .then(() => true)
    .catch(({ code = '' }: NodeJS.ErrnoException) => !['ECONNREFUSED', 'ENOENT', 'ENOTSOCK'].includes(code))
    .finally(() => socket.destroy());
}
