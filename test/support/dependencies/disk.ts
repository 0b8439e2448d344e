// A disk that can fail: a FUSE file system over a folder, which only one service sees.
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import type { DiskState } from './disk-server.ts';
import type { Fault } from './fault.ts';
import type { Site } from './site.ts';

export class Disk {
  /** Its state when the program starts. */
  atStart: DiskState = 'well';
  readonly #site: Site;
  readonly #folder: string;
  #server: ChildProcess | undefined;

  /** @param folder the one on the disk that the fault `moved` renames */
  constructor(site: Site, folder: string) {
    [this.#site, this.#folder] = [site, folder];
    for (const name of ['disk', 'content']) mkdirSync(site.path(name));
  }

  /** The path for the service. */
  path(...names: readonly string[]): string {
    return this.#site.path('disk', ...names);
  }

  /** The path for the test, which never fails. */
  content(...names: readonly string[]): string {
    return this.#site.path('content', ...names);
  }

  /** The text of a file, as it is when it is asked for. */
  file(name: string): { readonly text: string } {
    const path = this.content(name);
    return {
      get text() {
        return existsSync(path) ? readFileSync(path, 'utf8') : '';
      },
    };
  }

  /** As `Site.run`, with the disk mounted for that program alone. @param logFile on the disk, for standard error */
  async run(command: readonly string[], env: NodeJS.ProcessEnv, logFile?: string): Promise<ChildProcess> {
    const device = openSync('/dev/fuse', 'r+');
    const mount = 'mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 disk disk';
    const script = `${mount} && echo && read -r go && exec "$@" 3>&- ${logFile === undefined ? '' : `2>>disk/${logFile}`}`;
    const child = this.#site.run(['sh', '-c', script, 'sh', ...command], {
      env,
      stdio: ['pipe', 'pipe', 'pipe', device],
    });
    // The device cannot be read before the mount. The server also ends first, which frees a program that waits for it.
    await new Promise((resolve, reject) => {
      child.stdout?.once('data', resolve);
      child.once('exit', () => reject(new Error(`the disk was not mounted: ${String(child.stderr?.read())}`)));
    });
    this.#server = this.#site.spawn([process.execPath, join(import.meta.dirname, 'disk-server.ts'), this.content()], {
      stdio: ['ignore', 'ignore', 'inherit', device, 'ipc'],
    });
    closeSync(device);
    if (this.atStart !== 'well') await this.become(this.atStart);
    child.stdin?.end('\n');
    return child;
  }

  /** `refusing` gives EIO, and `silent` holds every request until the next change. */
  async become(state: Fault | DiskState): Promise<void> {
    if (state === 'moved') return renameSync(this.content(this.#folder), this.content('elsewhere'));
    if (this.#server === undefined) throw new Error('the disk is not mounted');
    this.#server.send(state);
    await once(this.#server, 'message');
  }
}
