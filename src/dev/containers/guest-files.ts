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
import type { ComposeApplication } from '../compose-application.js';
import { environmentFileText } from './environment-file.js';
import type { Secrets } from './secrets.js';

/** What any Linux has, and a laptop has much like a guest. */
const OF_THE_SYSTEM =
  /^\/(dev|proc|sys|lib\/modules|etc\/(hosts|resolv\.conf|localtime|timezone|os-release|ssl\/certs))(\/|$)/;

/** The folder of /dstack that outlives a boot. */
const DATA_DISK = 'persistent';

export class GuestFiles {
  readonly root: string;
  /** Where a guest runs Compose. */
  readonly workFolder: string;
  readonly composeFile: string;
  readonly #engineSocket: string;

  constructor(root: string, engineSocket: string) {
    this.root = root;
    this.workFolder = join(root, 'dstack');
    this.composeFile = join(this.workFolder, 'docker-compose.yaml');
    this.#engineSocket = engineSocket;
  }

  /** The place on this machine of an absolute path of the guest. */
  locate(path: string): string {
    // Both are links on a guest.
    const normal = posix
      .normalize(path)
      .replace(/^\/var(\/run|\/volatile(?=\/dstack))(?=\/|$)/, (link) => (link === '/var/run' ? '/run' : ''));
    if (normal === '/run/docker.sock') return this.#engineSocket;
    return OF_THE_SYSTEM.test(normal) ? normal : join(this.root, normal);
  }

  /** Lays out the files of one boot (spec/attestation.md section A.7), once the agent listens. */
  write(app: ComposeApplication, composeText: string, sysConfigFile: string, secrets: Secrets | null): void {
    this.clear();
    const shared = join(this.workFolder, '.host-shared');
    for (const folder of [shared, join(this.workFolder, DATA_DISK), join(this.root, 'run')])
      mkdirSync(folder, { recursive: true });
    const variables = secrets?.variables ?? new Map<string, string>();
    const files = {
      'app-compose.json': app.compose.text,
      '.sys-config.json': readFileSync(sysConfigFile),
      '.instance_info': JSON.stringify({ app_id: app.appId }),
      '.user-config': '',
      '.decrypted-env': environmentFileText(variables),
      '.decrypted-env.json': JSON.stringify(Object.fromEntries(variables)),
      ...(secrets === null ? {} : { [secrets.name]: secrets.sealed }),
    };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(shared, name), content);
    symlinkSync('.host-shared/app-compose.json', join(this.workFolder, 'app-compose.json'));
    symlinkSync('.host-shared/.user-config', join(this.workFolder, 'user_config'));
    writeFileSync(this.composeFile, composeText);
    for (const [name, socket] of Object.entries({ 'dstack.sock': app.agentSocket, 'tappd.sock': app.tappdSocket })) {
      // Containers run as any user. The application's folder keeps the other users of this machine out.
      chmodSync(socket, 0o777);
      linkSync(socket, join(this.root, 'run', name));
    }
  }

  /** Removes what a guest loses when it stops, with the opened secrets. */
  clear(): void {
    // One by one, since a file that stays ends the removal of its folder.
    for (const folder of [this.workFolder, join(this.root, 'run')])
      for (const name of existsSync(folder) ? readdirSync(folder) : [])
        if (name !== DATA_DISK) removeOwn(join(folder, name));
  }
}

/** Files that a container wrote as another user stay. */
function removeOwn(path: string): void {
  try {
    rmSync(path, { recursive: true, force: true });
  } catch (error) {
    if (!['EACCES', 'EPERM', 'ENOTEMPTY'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  }
}
