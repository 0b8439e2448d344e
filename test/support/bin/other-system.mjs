// @ts-check
// Preloaded into a command, so that it meets the limits of the system in SIMULATED_PLATFORM. Paths and sockets stay Linux's.
import { fstatSync } from 'node:fs';
import { open } from 'node:fs/promises';

const platform = process.env['SIMULATED_PLATFORM'];
Object.defineProperty(process, 'platform', { value: platform });

if (platform === 'win32') {
  for (const name of ['execve', 'getuid', 'geteuid', 'getgid', 'getegid', 'getgroups'])
    Reflect.deleteProperty(process, name);
  const file = await open(new URL(import.meta.url));
  const handles = Object.getPrototypeOf(file);
  const { sync } = handles;
  await file.close();
  /** @this {import('node:fs/promises').FileHandle} */
  handles.sync = async function () {
    if (fstatSync(this.fd).isDirectory()) throw Object.assign(new Error('EPERM: fsync of a folder'), { code: 'EPERM' });
    return sync.call(this);
  };
}
