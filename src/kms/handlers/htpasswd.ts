import { createRequire } from 'node:module';
import { Worker } from 'node:worker_threads';
import { oneAtATime } from '../../lib/async/one-at-a-time.ts';
import type { PasswordCheck } from '../../http/caller/admin-credentials.ts';
import { readConfiguredText } from '../../lib/config/load-file.ts';

const MAX_FILE_BYTES = 256 * 1024;
/** Passwords that wait for their check; anybody who reaches the port can send them. */
const MAX_WAITING = 8;
/** Compared for users that do not exist, so that the time taken does not tell who does. */
const NOBODY = '$2b$10$7uWdBgV0BQV4qiwdaZj9ueMIoq92VC0Saw4gLfRMZxgSMK4kVRkfO';

/** On a thread of its own, since one comparison takes a good part of a second. */
const COMPARE = `
const { parentPort, workerData } = require('node:worker_threads');
const { compareSync } = require(workerData.library);
parentPort.postMessage(compareSync(workerData.password, workerData.hash));
`;
const library = createRequire(import.meta.url).resolve('bcryptjs');

/**
 * Checks passwords against an htpasswd file with bcrypt hashes, one at a time. The file is read for each, so that
 * changes count at once.
 * @throws ConfigError when there is no such file, or it is not UTF-8
 */
export function htpasswdCheck(path: string): PasswordCheck {
  const hashOf = (user: string): string | undefined =>
    readConfiguredText(path, MAX_FILE_BYTES)
      .split('\n')
      .map((line) => /^([^:]*):(\$2[aby]\$\d\d\$[./\w]{53})\s*$/.exec(line))
      .find((entry) => entry?.[1] === user)?.[2];
  hashOf('');
  let waiting = 0;
  const alone = oneAtATime();
  return async (user, password) => {
    if (waiting >= MAX_WAITING) return 'busy';
    const hash = hashOf(user);
    waiting++;
    const checked = alone(() => compare(password, hash ?? NOBODY)).finally(() => waiting--);
    return (await checked) && hash !== undefined;
  };
}

function compare(password: string, hash: string): Promise<boolean> {
  const worker = new Worker(COMPARE, { eval: true, workerData: { library, password, hash }, env: {}, execArgv: [] });
  return new Promise((resolve, reject) => {
    worker.once('message', resolve).once('error', reject);
  });
}
