// The folder of a machine or of a workload's version, as a project of upstream's `dstack-cloud`.
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { decodeExactText } from '../../../lib/encoding/text.js';
import { CommandError } from '../../../lib/errors/command-error.js';
import { keep, readKept } from '../../shared/fleet-folder/disk.js';
import { APP_COMPOSE } from '../../shared/project/project.js';
import { jsonText } from './machines.js';

export const cloudConfigFile = (folder: string): string => join(folder, 'dstack-cloud.json');

export const saveCloudProject = (folder: string, text: string): Promise<void> => keep(join(folder, 'app.json'), text);

/** The configuration names a path of this workstation, so it is no part of a backup. */
export function saveCloudConfig(folder: string, imageFolder: string, kmsUrls: readonly string[]): Promise<void> {
  const config = { image_search_paths: [dirname(imageFolder)], services: { kms_urls: kmsUrls } };
  return keep(cloudConfigFile(folder), jsonText(config));
}

/** True if `dstack-cloud prepare` has put the very app-compose.json of this folder among the machine's files. */
export function shipsOwnManifest(folder: string): boolean {
  const [own, shipped] = [join(folder, APP_COMPOSE), join(folder, 'shared', APP_COMPOSE)];
  return existsSync(shipped) && readKept(shipped, decodeExactText) === readKept(own, decodeExactText);
}

/** Puts secrets where `dstack-cloud` takes them from, for as long as `work` runs. */
export async function withUserConfig(folder: string, secrets: object, work: () => Promise<void>): Promise<void> {
  await keep(join(folder, '.user-config'), jsonText(secrets), 0o600);
  await work().finally(() => removeUserConfig(folder));
}

export const removeUserConfig = (folder: string): Promise<void> => rm(join(folder, '.user-config'), { force: true });

/** The hash of an unpacked OS image for Google Cloud. @throws CommandError USAGE */
export function gcpImageHash(folder: string): string {
  const files = ['disk.raw', 'digest.txt', 'sha256sum.txt', 'measurement.gcp.cbor'];
  const missing = files.find((name) => !existsSync(join(folder, name)));
  if (missing !== undefined)
    throw new CommandError(
      'USAGE',
      `${folder} has no ${missing}: set machine.os_image to the unpacked archive of upstream dstack whose name ends in -uki.tar.gz`,
    );
  const hash = createHash('sha256')
    .update(readKept(join(folder, 'sha256sum.txt'), decodeExactText))
    .digest('hex');
  if (readKept(join(folder, 'digest.txt')).trim() !== hash)
    throw new CommandError(
      'USAGE',
      `${folder} is damaged, since digest.txt is not the hash of sha256sum.txt: unpack it again`,
    );
  return hash;
}
