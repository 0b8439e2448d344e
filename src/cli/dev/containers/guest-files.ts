// A folder that stands for the root of a guest. It has the sockets and /dstack, and none of the project's files.
import {
  chmodSync,
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, posix } from 'node:path';
import type { ComposeApplication } from '../compose-application.ts';
import { environmentFileText } from './environment-file.ts';
import type { Secrets } from './secrets.ts';

/** What any Linux has, and a laptop has much like a guest. */
const OF_THE_SYSTEM =
  /^\/(dev|proc|sys|lib\/modules|etc\/(hosts|hostname|resolv\.conf|localtime|timezone|os-release|ssl\/certs))(\/|$)/;

/** The folder of /dstack that outlives a boot. */
const DATA_DISK = 'persistent';

export const KEYS_FILE = '.appkeys.json';

const FOLDERS = {
  dstack: 0o755,
  'dstack/.host-shared': 0o755,
  [`dstack/${DATA_DISK}`]: 0o755,
  run: 0o755,
  tmp: 0o1777,
};

export class GuestFiles {
  readonly root: string;
  /** Where a guest runs Compose. */
  readonly workFolder: string;
  readonly composeFile: string;
  /** The host's files, and those that the boot flow adds. */
  readonly sharedFolder: string;
  readonly #engineSocket: string;

  constructor(root: string, engineSocket: string) {
    this.root = root;
    this.workFolder = join(root, 'dstack');
    this.composeFile = join(this.workFolder, 'docker-compose.yaml');
    this.sharedFolder = join(this.workFolder, '.host-shared');
    this.#engineSocket = engineSocket;
  }

  /** The location on this machine of an absolute path of the guest. */
  locate(path: string): string {
    // Both are links on a guest.
    const normal = posix
      .normalize(path)
      .replace(/^\/var(\/run|\/volatile(?=\/dstack))(?=\/|$)/, (link) => (link === '/var/run' ? '/run' : ''));
    if (normal === '/run/docker.sock') return this.#engineSocket;
    return OF_THE_SYSTEM.test(normal) ? normal : join(this.root, normal);
  }

  /** Lays out the files of one boot (notes/attestation.md section A.7), once the agent listens. */
  write(app: ComposeApplication, composeText: string, sysConfigFile: string, secrets: Secrets | null): void {
    // The modes are a guest's, whatever the user's umask is.
    for (const [path, mode] of Object.entries(FOLDERS)) {
      if (mkdirSync(join(this.root, path), { recursive: true }) !== undefined) chmodSync(join(this.root, path), mode);
    }
    const variables = secrets?.variables ?? new Map<string, string>();
    const files = {
      'app-compose.json': app.compose.text,
      '.sys-config.json': readFileSync(sysConfigFile),
      '.instance_info': JSON.stringify({ app_id: app.appId }),
      '.user-config': '',
      [KEYS_FILE]: readFileSync(app.keysFile),
      '.decrypted-env': environmentFileText(variables),
      '.decrypted-env.json': JSON.stringify(Object.fromEntries(variables)),
      ...(secrets === null ? {} : { [secrets.name]: secrets.sealed }),
    };
    for (const [name, content] of Object.entries(files)) writeReadable(join(this.sharedFolder, name), content);
    symlinkSync('.host-shared/app-compose.json', join(this.workFolder, 'app-compose.json'));
    symlinkSync('.host-shared/.user-config', join(this.workFolder, 'user_config'));
    writeReadable(this.composeFile, composeText);
    for (const [name, socket] of Object.entries({ 'dstack.sock': app.agentSocket, 'tappd.sock': app.tappdSocket })) {
      // Containers run as any user. The application's folder keeps the other users of this machine out.
      chmodSync(socket, 0o777);
      linkSync(socket, join(this.root, 'run', name));
    }
  }

  /**
   * Removes what a guest loses when it stops, with the opened secrets.
   * @param withData also empties the disk
   * @returns the paths below `root` that stay, since a container wrote there as another user
   */
  clear(withData: boolean): string[] {
    // One by one, since a file that stays ends the removal of its folder.
    const paths = [
      ...namesIn(this.workFolder).flatMap((name) => (name !== DATA_DISK || withData ? [join('dstack', name)] : [])),
      ...namesIn(this.root).filter((name) => name !== 'dstack'),
    ];
    return paths.filter((path) => !removeOwn(join(this.root, path)));
  }
}

const namesIn = (folder: string): string[] => (existsSync(folder) ? readdirSync(folder) : []);

export function writeReadable(path: string, content: string | Uint8Array): void {
  writeFileSync(path, content);
  chmodSync(path, 0o644);
}

function removeOwn(path: string): boolean {
  try {
    rmSync(path, { recursive: true, force: true });
    return true;
  } catch (error) {
    if (['EACCES', 'EPERM', 'ENOTEMPTY'].includes((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
}
