import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, stringify } from 'smol-toml';
import { mergeDocuments } from '../../lib/config/merge.ts';
import { sha256 } from '../../lib/crypto/sha256.ts';
import { hex } from '../../lib/encoding/hex.ts';
import { portOf } from '../shared/fleet-file/fleet-schema.ts';
import type { Machine } from '../fleet/folder/machines.ts';
import { isOfEarlierRelease } from '../fleet/machines/machines.ts';
import { withoutRemovedSettings } from '../shared/fleet-file/migration.ts';
import { CONFIG_FOLDER } from '../fleet/machines/machine-files.ts';
import { COPIED_FILES, simulatedIn, storedIn, withPaths } from '../shared/fleet-file/machine-settings.ts';
import { tableOf } from '../shared/compose/tree.ts';
import { composeInside } from '../shared/compose/docker-compose.ts';
import { APP_COMPOSE, firstAppId } from '../shared/project/project.ts';
import { type DstackProcess, startDstack } from './child.ts';
import { listens, opened } from './responses.ts';

const ADDRESS = '127.0.0.1';

/** Stands in for a dstack host: it runs the KMS of a machine's `app-compose.json` on simulated hardware. */
export class PracticeHost {
  readonly #directory: string;
  readonly #running = new Map<string, DstackProcess>();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** The folder with the disks of the machines that had this name. */
  disksOf(name: string): string {
    return join(this.#directory, 'disks', name);
  }

  logOf(name: string): string {
    return join(this.#directory, `${name}.log`);
  }

  /** Resolves when it listens. A machine of that name is stopped first. */
  async boot(machine: Machine): Promise<DstackProcess> {
    const { name, url, admin } = machine;
    await this.stop(name);
    const [port, adminPort] = [portOf(url), portOf(admin ?? url)];
    for (const one of [port, adminPort])
      if (await listens({ host: ADDRESS, port: one })) throw new Error(`port ${one} of ${name} is in use`);
    const disk = this.#prepareDisk(machine, port, adminPort);
    const log = openSync(this.logOf(name), 'a', 0o600);
    const kms = startDstack(name, ['kms', '--config', 'kms.toml'], log, disk, true);
    closeSync(log);
    this.#running.set(name, kms);
    await opened(kms, { host: ADDRESS, port });
    return kms;
  }

  async stop(name: string, graceMs?: number): Promise<void> {
    await this.#running.get(name)?.stop(graceMs);
    this.#running.delete(name);
  }

  async close(graceMs?: number): Promise<void> {
    await Promise.all([...this.#running.keys()].map((name) => this.stop(name, graceMs)));
  }

  /** As on a real host, an edited file gives another measurement, and does not open the earlier disk. */
  #prepareDisk(machine: Machine, port: number, adminPort: number): string {
    const { name, folder } = machine;
    const measured = readFileSync(join(folder, APP_COMPOSE), 'utf8');
    const appId = firstAppId(hex(sha256(measured)));
    const disk = join(this.disksOf(name), appId.slice(0, 8));
    mkdirSync(disk, { recursive: true, mode: 0o700 });
    const configs = tableOf(composeInside(measured)?.document['configs']);
    const contentOf = (file: string): string => String(tableOf(configs[file])['content']).split('$$').join('$');
    const written = contentOf('kms.toml');
    const text = isOfEarlierRelease(machine) ? withoutRemovedSettings(written, parse(written)) : written;
    const settings = withPaths(parse(text), Object.keys(COPIED_FILES), (path, key) => {
      const file = String(COPIED_FILES[key]);
      if (path !== `${CONFIG_FOLDER}/${file}`) return path;
      writeFileSync(join(disk, file), contentOf(file));
      return file;
    });
    const placed = {
      rpc: { address: ADDRESS, port },
      core: {
        onboard: { address: ADDRESS, port },
        // A guest has no shell, so nobody can use its socket.
        admin: { address: ADDRESS, port: adminPort, socket: '' },
        evidence: { app_id: appId },
      },
    };
    const whole = [simulatedIn(this.#directory), storedIn(disk), placed].reduce(mergeDocuments, settings);
    writeFileSync(join(disk, 'kms.toml'), stringify(whole));
    return disk;
  }
}
