// The folder of a machine or of a workload's version, as a project of upstream's `dstack-cloud`.
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { parseIfJson } from '../../../lib/encoding/json-limits.ts';
import { decodeExactText } from '../../../lib/encoding/text.ts';
import { CommandError } from '../../../lib/errors/command-error.ts';
import { keep, readKept } from '../../shared/fleet-folder/disk.ts';
import { type Folder, secretsFolder } from '../../shared/fleet-folder/paths.ts';
import { hideSecretsFromGit } from '../../shared/fleet-folder/records.ts';
import { APP_COMPOSE } from '../../shared/project/project.ts';
import { jsonText, type Machine } from './machines.ts';

/** In place of .env, which `dstack-cloud` would encrypt to a key that it takes from whoever answers for the KMS. */
export const NO_ENV_FILE = 'none: use dstack env seal';
const USER_CONFIG = '.user-config';
const projectSchema = z.looseObject({ gcp_config: z.looseObject({ zone: z.string() }) });

export const cloudConfigFile = (folder: string): string => join(folder, 'dstack-cloud.json');

export const saveCloudProject = (folder: string, text: string): Promise<void> => keep(join(folder, 'app.json'), text);

/**
 * Brings a project up to date, and leaves the values that its operator may have set. Returns its earlier zone if that was another.
 * @param zone null to leave it
 */
export async function updateCloudProject(folder: string, zone: string | null): Promise<string | null> {
  const path = join(folder, 'app.json');
  const project = existsSync(path) ? projectSchema.safeParse(parseIfJson(readKept(path))).data : undefined;
  if (project === undefined) return null;
  const before = project.gcp_config.zone;
  const gcp_config = { ...project.gcp_config, zone: zone ?? before };
  if (gcp_config.zone !== before || project['env_file'] !== NO_ENV_FILE)
    await saveCloudProject(folder, jsonText({ ...project, env_file: NO_ENV_FILE, gcp_config }));
  return gcp_config.zone === before ? null : before;
}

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

const deploymentsFolder = (fleet: Folder): string => join(secretsFolder(fleet), 'deploying');

/**
 * Gives `work` a copy of the machine's project, with the secrets where `dstack-cloud` takes them from. The copy is below
 * secrets/, so that a killed command leaves them neither to git nor to the signers.
 */
export async function withDeployment(
  fleet: Folder,
  machine: Machine,
  secrets: object,
  work: (folder: string) => Promise<void>,
): Promise<void> {
  const folder = join(deploymentsFolder(fleet), machine.name);
  await hideSecretsFromGit(fleet);
  try {
    for (const name of ['app.json', APP_COMPOSE])
      await keep(join(folder, name), readKept(join(machine.folder, name), decodeExactText));
    await keep(join(folder, USER_CONFIG), jsonText(secrets), 0o600);
    await work(folder);
  } finally {
    await removeDeployments(fleet, []);
  }
}

/** Also clears the folders of these machines, where a killed command of dstack-node 0.8 may have left the secrets. */
export async function removeDeployments(fleet: Folder, machines: readonly Machine[]): Promise<void> {
  await rm(deploymentsFolder(fleet), { recursive: true, force: true });
  for (const { folder } of machines) await rm(join(folder, USER_CONFIG), { force: true });
}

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
